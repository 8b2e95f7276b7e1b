import bcrypt from "bcryptjs";

export default { fetch: () => new Response(bcrypt.hashSync("correct horse", 10)) };
