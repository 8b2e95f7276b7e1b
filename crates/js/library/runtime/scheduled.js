// Recognizes the calls of schedules. Onrush removes `x-onrush-*` from the requests of clients and of other functions,
// so only a schedule can set these headers.

import { host } from "../host.js";
import { runToCompletion } from "./background-context.js";

/** Not retried, so the call becomes a dead letter. */
const PERMANENT_FAILURE = 422;

/** The first argument of the handler `scheduled`. */
class ScheduledController {
  #mayRetry = true;

  /**
   * @param {Request} request
   * @param {string} time
   */
  constructor(request, time) {
    this.scheduledTime = Date.parse(time);
    /** Empty for a schedule with `every`. */
    this.cron = request.headers.get("x-onrush-cron") ?? "";
    this.name = request.headers.get("x-onrush-trigger") ?? "";
    /** Has the schedule's `method`, `path` and `body`. */
    this.request = request;
  }

  noRetry() {
    this.#mayRetry = false;
  }

  /** @param {ScheduledController} controller */
  static mayRetry(controller) {
    return controller.#mayRetry;
  }
}

/**
 * Undefined unless a schedule has made the call.
 * @param {Request} request
 * @returns {ScheduledController | undefined}
 */
export function findScheduledEvent(request) {
  const time = request.headers.get("x-onrush-scheduled");
  return time ? new ScheduledController(request, time) : undefined;
}

/**
 * Runs the handler `scheduled`, and responds when the work of its `waitUntil` is done too. After an exception in
 * either, the call is retried unless `noRetry` was called.
 * @param {ScheduledController} controller
 * @param {(context: object) => unknown} handle
 */
export async function runScheduled(controller, handle) {
  try {
    await runToCompletion(handle);
  } catch (error) {
    if (!ScheduledController.mayRetry(controller)) {
      host.respond(PERMANENT_FAILURE, [], "the handler failed after noRetry(); the function's log has the message");
    }
    throw error;
  }
  host.respond(204, [], null);
}
