// The prize draw. Each visitor has one, however many posters they make, and no prize is given twice.

import type { Env } from "./posters.ts";

const PRIZES = 50;
const CHANCE = 0.2;

/** The visitor's id. A visitor who deletes the cookie gets a new one, so real prizes need a login. */
export function visitorOf(request: Request): string | undefined {
  return request.headers.get("cookie")?.match(/(?:^|; )visitor=([0-9a-f-]{36})/)?.[1];
}

export function visitorCookie(request: Request): string {
  return `visitor=${visitorOf(request) ?? crypto.randomUUID()}; Path=/api; Max-Age=31536000; HttpOnly; SameSite=Lax`;
}

/** Whether the visitor has won. Every later call has the same result. */
export async function draw(env: Env, visitor: string): Promise<boolean> {
  const key = `draws/${visitor}`;
  // The winner and the count change together, or not at all.
  const win = () =>
    env.POSTERS.atomic([
      { put: key, value: "won", ifAbsent: true },
      { increment: "prizes", max: PRIZES },
    ]);
  if (Math.random() >= CHANCE || !(await win())) await env.POSTERS.put(key, "lost", { ifAbsent: true });
  return (await env.POSTERS.get(key)) === "won";
}
