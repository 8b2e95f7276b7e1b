from fastapi import FastAPI, Request


class ForwardedPrefix:
    """Makes links, redirects and /docs work behind the gateway, which removes /function/NAME from the path."""

    def __init__(self, app):
        self.app = app

    async def __call__(self, scope, receive, send):
        prefix = dict(scope.get("headers", [])).get(b"x-forwarded-prefix", b"").decode("latin-1")
        if prefix:
            scope = {**scope, "root_path": prefix, "path": prefix + scope["path"]}
        await self.app(scope, receive, send)


app = FastAPI(title="{{name}}")
app.add_middleware(ForwardedPrefix)


@app.get("/")
async def index(request: Request):
    return {"message": "Hello from {{name}}!", "next": request.url_for("greet", name="world").path}


@app.get("/hello/{name}")
async def greet(name: str):
    print("greeting", name)
    return {"message": f"Hello, {name}!"}
