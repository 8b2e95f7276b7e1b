-- Clients that pause for random times, so that together they offer a fixed rate. For wrk with one thread. Argument: the
-- mean pause in milliseconds.
local pause, only_thread
served, refused, failed = 0, 0, 0

function setup(thread)
  only_thread = thread
end

function init(arguments)
  pause = tonumber(arguments[1])
end

function delay()
  return -pause * math.log(1 - math.random())
end

function response(status)
  if status == 200 then
    served = served + 1
  elseif status == 503 then
    refused = refused + 1
  else
    failed = failed + 1
  end
end

function done(summary)
  local lost = summary.errors.timeout + summary.errors.read
  print("counts", only_thread:get("served"), only_thread:get("refused"), only_thread:get("failed") + lost)
end
