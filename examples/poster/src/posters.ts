/// <reference path="../../templates/typescript/onrush.d.ts" />

// Makes and deletes posters. Only their author has the key, and the id is a hash of it.

import { draw, visitorCookie, visitorOf } from "./draw.ts";

/** What onrush.toml lists, in upper case. */
export interface Env {
  POSTERS: KVNamespace;
  POSTERS_BUCKET: R2Bucket;
  IMAGES: ImagesBinding;
}

export interface Poster {
  id: string;
  title: string;
  width: number;
  height: number;
  hasWon: boolean;
}

const MAX_TITLE = 80;
const MAX_SIDE = 1920;

/** The photo goes straight into the store, without a call. */
export async function startUpload(request: Request, env: Env): Promise<Response> {
  const key = crypto.randomUUID();
  const id = await idOf(key);
  const limits = { once: true, expiresIn: 600, maxSize: "30MB", expirationTtl: 3600 };
  const { url } = await env.POSTERS_BUCKET.createSignedUrl(`uploads/${id}`, { method: "PUT", ...limits });
  return Response.json({ id, key, url }, { headers: { "set-cookie": visitorCookie(request) } });
}

export async function publish(request: Request, env: Env, id: string): Promise<Response> {
  if (!(await isAuthor(request, id))) return refuse(403, "Only its author can publish a poster.");
  const title = (await request.text()).replace(/[\s\p{Cc}\uFFFE\uFFFF]+/gu, " ").trim();
  if (!title || title.length > MAX_TITLE) return refuse(400, `Write a nickname or a title of up to ${MAX_TITLE} characters.`);
  const upload = await env.POSTERS_BUCKET.get(`uploads/${id}`);
  if (!upload) return refuse(404, "Upload a photo first.");

  // The upload may say where it was taken. Visitors get a copy, which has no metadata.
  let photo: ArrayBuffer;
  try {
    const fitted = env.IMAGES.input(upload.body).transform({ width: MAX_SIDE, height: MAX_SIDE });
    photo = await (await fitted.output({ format: "image/jpeg", quality: 88 })).response().arrayBuffer();
  } catch (error) {
    const { status, message } = error as OnrushError;
    if (status >= 400 && status < 500 && status !== 429) return refuse(status, message);
    throw error;
  }
  const { width, height } = await env.IMAGES.info(photo);
  await env.POSTERS_BUCKET.put(`photos/${id}`, photo);
  const visitor = visitorOf(request);
  const poster: Poster = { id, title, width, height, hasWon: visitor !== undefined && (await draw(env, visitor)) };
  await env.POSTERS.put(id, JSON.stringify(poster), { ifAbsent: true });
  await env.POSTERS_BUCKET.delete(`uploads/${id}`);
  return Response.json({ url: `/p/${id}` }, { status: 201 });
}

/** After a failure, the same request can be sent again. */
export async function remove(request: Request, env: Env, ctx: ExecutionContext, id: string): Promise<Response> {
  if (!(await isAuthor(request, id))) return refuse(403, "Only its author can delete a poster.");
  await env.POSTERS.delete(id);
  await env.POSTERS_BUCKET.delete([`photos/${id}`, `uploads/${id}`]);
  // Last, so that no request fills a cache again. It reaches the page, the card and every width, on all nodes.
  await ctx.cache.purge({ tags: [`poster-${id}`] });
  return new Response(null, { status: 204 });
}

export function refuse(status: number, message: string): Response {
  return Response.json({ message }, { status });
}

async function isAuthor(request: Request, id: string): Promise<boolean> {
  return (await idOf(request.headers.get("x-poster-key") ?? "")) === id;
}

async function idOf(key: string): Promise<string> {
  const hash = new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(key)), 0, 10);
  return Array.from(hash, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
