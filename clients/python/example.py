"""Deploys a function, calls it now and later, and stores its replies. With `onrush dev` running:

    python3 clients/python/example.py examples/prebuilt/echo.wasm
"""

import sys

from onrush_client import Client, NotFound

with Client.from_env() as client:
    function = client.deploy("example-echo", sys.argv[1], timeout="5s").function
    print(f"deployed version {function.version} of {function.name}")

    print("now:", client.invoke("example-echo", "hello").text)

    call = client.invoke_async("example-echo", "hello again")
    reply = client.result(call, wait=30)
    print("later:", reply.text)

    replies = client.objects("example")
    replies.put(f"replies/{call}.txt", reply.body, content_type="text/plain", ttl="1h")
    print("download from a gateway:", replies.sign(f"replies/{call}.txt", valid_for="1h").url)
    print("runs within this hour:", client.keys("example").add("runs", ttl="1h"))

    client.remove("example-echo")
    try:
        client.invoke("example-echo")
    except NotFound as error:
        print("after its removal:", error)
