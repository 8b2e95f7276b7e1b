// The picture that messengers and feeds show for a link.

import type { Env } from "./posters.ts";

export const CARD = { width: 1200, height: 630 };
const MARGIN = 64;

export async function drawCard(env: Env, title: string, photo: ReadableStream): Promise<Response> {
  const { width, height } = CARD;
  const size = title.length > 40 ? 60 : 84;
  const lines = wrap(title, (width - 2 * MARGIN) / size);
  const baseline = (line: number) => height - MARGIN - (lines.length - 1 - line) * size * 1.15;
  const shade = Math.round(baseline(0) - size - 110);

  // The template escapes the title, and embeds the photo.
  const card = env.IMAGES.svg`<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}">
    <image href="${env.IMAGES.input(photo).transform({ ...CARD, fit: "cover" })}" width="${width}" height="${height}"/>
    <linearGradient id="shade" x2="0" y2="1"><stop stop-opacity="0"/><stop offset="1" stop-opacity="0.85"/></linearGradient>
    <rect y="${shade}" width="${width}" height="${height - shade}" fill="url(#shade)"/>
    <rect x="${MARGIN}" y="${shade + 88}" width="96" height="10" rx="5" fill="#ffc53d"/>
    <g font-size="${size}" fill="white">
      ${lines.map((line, index) => env.IMAGES.svg`<text x="${MARGIN}" y="${baseline(index)}">${line}</text>`)}
    </g>
  </svg>`;
  // As PNG, it would be too large for some messengers.
  return (await env.IMAGES.input(card).output({ format: "image/jpeg" })).response();
}

/** SVG does not break lines. `room` is in ems. */
function wrap(text: string, room: number): string[] {
  const lines = [""];
  for (const word of text.split(" ")) {
    // A word that is longer than a line is broken anywhere.
    const pieces = estimateWidth(word) > room ? [...word] : [word];
    for (const [index, piece] of pieces.entries()) {
      const longer = `${lines.at(-1)}${index === 0 ? " " : ""}${piece}`.trimStart();
      if (estimateWidth(longer) > room) lines.push(piece);
      else lines[lines.length - 1] = longer;
    }
  }
  return lines;
}

/** In ems, and rather too wide for the font. */
function estimateWidth(text: string): number {
  const count = (pattern: RegExp) => text.match(pattern)?.length ?? 0;
  return 0.57 * text.length - 0.25 * count(/[ il.,]/g) + 0.17 * count(/\p{Lu}/gu) + 0.35 * count(/[mwжшщюф@%]/giu);
}
