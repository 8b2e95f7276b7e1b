import { createElement as element } from "react";
import { renderToString } from "react-dom/server";

const PRODUCTS = Array.from({ length: 120 }, (_, id) => ({ id, title: `Green tea & biscuits, no. ${id}`, cents: 450 + id }));

/** @param {{ id: number, title: string, cents: number }} product */
function Product({ id, title, cents }) {
  return element(
    "li",
    { className: "product", "data-id": id },
    element("img", { src: `/pictures/${id}.jpg`, alt: title }),
    element("h2", null, element("a", { href: `/products/${id}` }, title)),
    element("p", { style: { fontWeight: 600 } }, `€ ${(cents / 100).toFixed(2)}`),
    element("button", { type: "submit" }, "Buy"),
  );
}

export default {
  fetch() {
    const products = PRODUCTS.map((product) => element(Product, { ...product, key: product.id }));
    const page = element("html", null, element("body", null, element("ul", null, products)));
    return new Response(renderToString(page), { headers: { "content-type": "text/html; charset=utf-8" } });
  },
};
