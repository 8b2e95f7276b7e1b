/// <reference path="../../../examples/templates/typescript/onrush.d.ts" />

// Draws the SVG that it gets, a poster of a photo, or a line of text. The other photos are static files.
export default {
  async fetch(request, env) {
    const { input, svg, qr } = env.IMAGES;
    const url = new URL(request.url);
    const text = url.searchParams.get("text");
    const poster = (photo: ReadableStream) => svg`<svg xmlns="http://www.w3.org/2000/svg" width="750" height="1334">
      <rect width="750" height="1334" fill="white"/>
      <image href="${input(photo).transform({ width: 650, height: 650, fit: "cover" })}" x="50" y="50" width="650" height="650"/>
      <text x="50" y="800" font-size="56" style="inline-size: 650px" data-max-lines="2">${text}</text>
      <image href="${qr(url)}" x="500" y="1084" width="200" height="200"/></svg>`;
    const line = svg`<svg xmlns="http://www.w3.org/2000/svg" width="200" height="60"><text y="40">${text}</text></svg>`;
    const source = request.method === "POST" && request.body ? (text ? poster(request.body) : request.body) : line;
    return (await input(source).output({ format: "image/jpeg", quality: 80 })).response();
  },
} satisfies ExportedHandler<{ IMAGES: ImagesBinding }>;
