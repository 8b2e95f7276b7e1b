import { drawCard, drawPoster } from "./card.ts";
import { busyPage, missingPage, posterPage } from "./pages.ts";
import { type Env, type Poster, publish, refuse, remove, startUpload } from "./posters.ts";

export default {
  async fetch(request, env, ctx) {
    try {
      return await route(request, env, ctx);
    } catch (error) {
      // Only a refusal for lack of capacity says when to retry.
      const { retryAfter } = error as OnrushError;
      if (!retryAfter) throw error;
      return busyPage(retryAfter);
    }
  },
} satisfies ExportedHandler<Env>;

async function route(request: Request, env: Env, ctx: ExecutionContext): Promise<Response> {
  const url = new URL(request.url);
  if (request.method === "POST" && url.pathname === "/api/uploads") return startUpload(request, env);

  const changed = url.pathname.match(/^\/api\/posters\/([0-9a-f]{20})$/)?.[1];
  if (changed && request.method === "PUT") return publish(request, env, changed);
  if (changed && request.method === "DELETE") return remove(request, env, ctx, changed);
  if (url.pathname.startsWith("/api/")) return refuse(404, "There is nothing at this address.");

  const [, id, part] = url.pathname.match(/^\/p\/([0-9a-f]{20})(\/(?:photo|card|poster)\.jpg)?$/) ?? [];
  const poster = id ? await env.POSTERS.get<Poster>(id, "json") : null;
  const response = poster && (await show(env, poster, part, url.origin));
  if (!response) return missingPage();
  // The gateways keep it for a day, or until it is purged. Browsers cannot be purged, so they ask again soon.
  response.headers.set("cache-control", "public, max-age=60, s-maxage=86400");
  response.headers.set("cache-tag", `poster-${id}`);
  return response;
}

async function show(env: Env, poster: Poster, part: string | undefined, origin: string): Promise<Response | null> {
  if (!part) return posterPage(poster, origin);
  const photo = await env.POSTERS_BUCKET.get(`photos/${poster.id}`);
  if (!photo) return null;
  if (part === "/card.jpg") return drawCard(env, poster, photo.body);
  if (part === "/poster.jpg") return drawPoster(env, poster, photo.body, `${origin}/p/${poster.id}`);
  // The source of `/cdn-cgi/image/`. With an etag, its bytes are read only once.
  return new Response(photo.body, { headers: { "content-type": "image/jpeg", etag: photo.httpEtag } });
}
