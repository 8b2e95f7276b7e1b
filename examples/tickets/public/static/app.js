// Shows the seats, and follows their sale. Seats are never returned, so events can come late or twice.

/** @param {string} id */
const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @type {HTMLButtonElement[]} */
const buttons = [];
/** @type {Set<number>} */
const sold = new Set();
/** @type {number | null} */
let own = null;

function render() {
  for (const [index, button] of buttons.entries()) {
    const seat = index + 1;
    button.classList.toggle("sold", sold.has(seat));
    button.classList.toggle("own", seat === own);
    button.disabled = sold.has(seat) || own !== null;
  }
  if (buttons.length === 0) return;
  const left = buttons.length - sold.size;
  element("count").textContent = left > 0 ? `${left} of ${buttons.length} seats left` : "Sold out";
  if (own !== null) element("message").textContent = `Seat ${own} is yours.`;
}

/** @param {string} path @param {string} [method] */
async function request(path, method) {
  const response = await fetch(path, { method });
  // The session has ended, and the page leads to the waiting room.
  if (response.status === 429) location.reload();
  const body = await response.json();
  if (response.status >= 500) throw new Error("The site is busy. Please try again.");
  if (!response.ok) throw new Error(body.message);
  return body;
}

/** @param {unknown} error */
function showError(error) {
  element("message").textContent = error instanceof Error ? error.message : String(error);
}

/** @param {number} wanted */
async function buy(wanted) {
  const { seat } = await request(`/api/seats/${wanted}`, "POST");
  own = seat;
  sold.add(seat);
  render();
}

async function loadSeats() {
  const seats = await request("/api/seats");
  while (buttons.length < seats.total) {
    const seat = buttons.length + 1;
    const button = document.createElement("button");
    button.textContent = String(seat);
    button.addEventListener("click", () => buy(seat).catch(showError));
    buttons.push(element("seats").appendChild(button));
  }
  for (const seat of seats.sold) sold.add(seat);
  own ??= seats.own;
  render();
}

function follow() {
  const events = new EventSource("/api/live");
  const retryLater = () => {
    events.close();
    setTimeout(follow, 1000 + Math.random() * 4000);
  };
  const load = () =>
    loadSeats().catch((error) => {
      showError(error);
      retryLater();
    });
  // After the subscription, so that no sale falls between the two. `reset` says that events were missed.
  events.addEventListener("open", load);
  events.addEventListener("reset", load);
  events.addEventListener("message", (event) => {
    sold.add(JSON.parse(event.data).seat);
    render();
  });
  // Browsers reconnect by themselves after a lost connection or a temporary refusal, but not after other errors.
  events.addEventListener("error", () => {
    if (events.readyState === EventSource.CLOSED) loadSeats().catch(showError).then(retryLater);
  });
}

follow();
