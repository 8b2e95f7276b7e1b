/// <reference path="../../../examples/templates/typescript/onrush.d.ts" />

// Renders the SVG that it gets. The photos are static files.
export default {
  async fetch(request, env) {
    if (!request.body) return new Response(null, { status: 404 });
    return (await env.IMAGES.input(request.body).output({ format: "image/jpeg", quality: 80 })).response();
  },
} satisfies ExportedHandler<{ IMAGES: ImagesBinding }>;
