/// <reference path="../../templates/typescript/onrush.d.ts" />

// What onrush.toml lists, in upper case.
interface Env {
  DB: Database;
}

const FOREIGN_KEY_VIOLATION = "23503";
const UNIQUE_VIOLATION = "23505";

export default {
  async fetch(request, env) {
    const { pathname } = new URL(request.url);
    const [, player, points] = pathname.match(/^\/players\/([\w-]{1,40})(?:\/points\/(\d{1,9}))?$/) ?? [];
    if (request.method === "PUT" && points) return recordScore(env, player, Number(points));
    if (request.method === "PUT" && player) return takeSeat(env, player);
    if (request.method === "GET" && pathname === "/") return describeTournament(env);
    return refuse(404, "There is nothing at this address.");
  },
} satisfies ExportedHandler<Env>;

/** A player who asks again gets the same seat, so a request whose outcome is unknown can be repeated. */
async function takeSeat(env: Env, player: string): Promise<Response> {
  // With `skip locked`, concurrent players take different rows instead of waiting for the first one.
  const take = `update seats set player = $1
                where id = (select id from seats where player is null order by id limit 1 for update skip locked)
                returning id`;
  const taken = await env.DB.query(take, [player]).catch(ignore(UNIQUE_VIOLATION));
  const { rows } = taken?.rowCount ? taken : await env.DB.query("select id from seats where player = $1", [player]);
  return rows.length ? Response.json({ seat: rows[0].id }) : refuse(409, "All seats are taken.");
}

/** Keeps a player's best score, and responds with its rank. */
async function recordScore(env: Env, player: string, points: number): Promise<Response> {
  const keepBest = `insert into scores values ($1, $2)
                    on conflict (player) do update set points = greatest(scores.points, $2)`;
  const rank = `select points, (select count(*)::int + 1 from scores where points > own.points) as rank
                from scores own where player = $1`;
  const results = await env.DB.transaction([
    [keepBest, [player, points]],
    [rank, [player]],
  ]).catch(ignore(FOREIGN_KEY_VIOLATION));
  return results ? Response.json(results[1].rows[0]) : refuse(409, "Take a seat first.");
}

async function describeTournament(env: Env): Promise<Response> {
  const [seats, best] = await env.DB.transaction([
    ["select count(*)::int as free from seats where player is null", []],
    ["select player, points from scores order by points desc, player limit 10", []],
  ]);
  return Response.json({ free: seats.rows[0].free, best: best.rows });
}

/** Turns the error with this code of PostgreSQL into `null`. */
const ignore = (code: string) => (error: { code?: string }) => {
  if (error.code !== code) throw error;
  return null;
};

function refuse(status: number, message: string): Response {
  return Response.json({ message }, { status });
}
