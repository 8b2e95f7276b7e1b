// The pictures with text: the poster that a visitor saves, and the card that messengers and feeds show for its link.

import type { Env, Poster } from "./posters.ts";

export const POSTER = { width: 750, height: 1334 };
export const CARD = { width: 1200, height: 630 };

/** One call makes it. The template escapes the nickname, and embeds the photo and the QR code. */
export function drawPoster(env: Env, poster: Poster, photo: ReadableStream, link: string): Promise<Response> {
  const { input, svg, qr } = env.IMAGES;
  const square = input(photo).transform({ width: 650, height: 650, fit: "cover" });
  const result = poster.hasWon ? "I have won a prize!" : "No prize for me. Your turn!";
  return toJpeg(
    env,
    svg`<svg xmlns="http://www.w3.org/2000/svg" width="${POSTER.width}" height="${POSTER.height}" fill="white">
      <rect width="100%" height="100%" fill="#1c1a15"/>
      <image href="${square}" x="50" y="50" width="650" height="650"/>
      <text x="375" y="820" text-anchor="middle" font-size="72" style="inline-size: 650px; unicode-bidi: plaintext"
        data-max-lines="2">${poster.title}</text>
      <text x="50" y="1170" font-size="44" fill="#ffc53d" style="inline-size: 400px">${result}</text>
      <image href="${qr(link)}" x="480" y="1064" width="220" height="220"/>
    </svg>`,
  );
}

export function drawCard(env: Env, poster: Poster, photo: ReadableStream): Promise<Response> {
  const { input, svg } = env.IMAGES;
  const { width, height } = CARD;
  return toJpeg(
    env,
    svg`<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}">
      <image href="${input(photo).transform({ ...CARD, fit: "cover" })}" width="${width}" height="${height}"/>
      <linearGradient id="shade" x2="0" y2="1"><stop stop-opacity="0"/><stop offset="1" stop-opacity="0.85"/></linearGradient>
      <rect y="372" width="${width}" height="258" fill="url(#shade)"/>
      <rect x="552" y="460" width="96" height="10" rx="5" fill="#ffc53d"/>
      <text x="600" y="566" text-anchor="middle" font-size="84" fill="white" data-max-lines="1"
        style="inline-size: 1072px; unicode-bidi: plaintext">${poster.title}</text>
    </svg>`,
  );
}

/** As PNG, it would be too large for some messengers. */
async function toJpeg(env: Env, document: SvgMarkup): Promise<Response> {
  return (await env.IMAGES.input(document).output({ format: "image/jpeg" })).response();
}
