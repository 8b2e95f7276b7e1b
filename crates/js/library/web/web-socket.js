// `WebSocket` cannot connect. It exists because clients such as Supabase's look for it before they need a socket.

import { EventTarget } from "./events/target.js";

export class WebSocket extends EventTarget {
  static CONNECTING = 0;
  static OPEN = 1;
  static CLOSING = 2;
  static CLOSED = 3;

  constructor() {
    super();
    throw new TypeError('this engine cannot open a WebSocket; set engine = "v8", or hand clients to a channel');
  }
}
