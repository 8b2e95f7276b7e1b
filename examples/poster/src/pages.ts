// The pages that are not static files.

import { CARD, POSTER } from "./card.ts";
import type { Poster } from "./posters.ts";

/** Those of onrush.toml. */
const WIDTHS = [400, 800, 1200, 1600];

export function posterPage(poster: Poster, origin: string): Response {
  const title = escapeHtml(poster.title);
  const path = `/p/${poster.id}`;
  const link = escapeHtml(origin + path);
  const resized = (width: number) => `/cdn-cgi/image/width=${width},format=auto${path}/photo.jpg`;
  // A photo is never enlarged, so the last width may be less than its URL asks for.
  const widths = WIDTHS.filter((_, index) => index === 0 || WIDTHS[index - 1] < poster.width);
  const srcset = widths.map((width) => `${resized(width)} ${Math.min(width, poster.width)}w`).join(", ");

  const head = `<title>${title}</title>
    <meta property="og:type" content="website">
    <meta property="og:title" content="${title}">
    <meta property="og:url" content="${link}">
    <meta property="og:image" content="${link}/card.jpg">
    <meta property="og:image:width" content="${CARD.width}">
    <meta property="og:image:height" content="${CARD.height}">
    <meta name="twitter:card" content="summary_large_image">
    <script type="module" src="/static/poster.js"></script>`;
  const body = `<img class="photo" src="${resized(800)}" srcset="${srcset}" sizes="min(100vw - 2rem, 60rem)"
        width="${poster.width}" height="${poster.height}" alt="The photo of this poster">
      <h1 dir="auto">${title}</h1>
      <section class="share">
        <img class="poster" src="${path}/poster.jpg" width="${POSTER.width}" height="${POSTER.height}"
          alt="The poster with its QR code" loading="lazy">
        <div>
          <h2>${poster.hasWon ? "This poster has won a prize" : "No prize this time"}</h2>
          <p>Save the poster, and send it to your friends. Its QR code leads to this page.</p>
          <p class="actions"><a class="button" href="${path}/poster.jpg" download>Save the poster</a></p>
        </div>
      </section>
      <section class="share">
        <img src="${path}/card.jpg" width="${CARD.width}" height="${CARD.height}" alt="The preview of the link">
        <div>
          <h2>Share it</h2>
          <p>This is how the link looks in a feed.</p>
          <input readonly aria-label="Link" value="${link}">
          <p class="actions">
            <a class="button" href="/">Make your own</a> <button id="delete" type="button" hidden>Delete</button>
          </p>
          <p id="message" role="status"></p>
        </div>
      </section>`;
  return page(200, head, body);
}

export function missingPage(): Response {
  const body = `<h1>This poster is gone</h1>
      <p>Its author has deleted it, or the link is incomplete.</p>
      <p><a class="button" href="/">Make your own</a></p>`;
  return page(404, "<title>This poster is gone</title>", body);
}

/** The gateways send `public/503.html` if the call itself is refused. */
export function busyPage(seconds: number): Response {
  const head = `<title>Many people are here</title><meta http-equiv="refresh" content="${seconds}">`;
  const body = `<h1>Many people are here right now</h1>
      <p>Nothing is lost. This page tries again in ${seconds} seconds.</p>`;
  const response = page(429, head, body);
  response.headers.set("retry-after", String(seconds));
  response.headers.set("cache-control", "no-store");
  return response;
}

function page(status: number, head: string, body: string): Response {
  const html = `<!doctype html>
<html lang="en">
  <head>
    <meta charset="utf-8">
    <meta name="viewport" content="width=device-width, initial-scale=1">
    <link rel="icon" href="/static/icon.svg">
    <link rel="stylesheet" href="/static/style.css">
    ${head}
  </head>
  <body>
    <main>
      ${body}
    </main>
  </body>
</html>
`;
  return new Response(html, { status, headers: { "content-type": "text/html; charset=utf-8" } });
}

function escapeHtml(text: string): string {
  return text.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);
}
