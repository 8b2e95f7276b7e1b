from flask import Flask, request, url_for
from werkzeug.middleware.proxy_fix import ProxyFix

app = Flask(__name__)
# The gateway removes /function/NAME from the path and sends it as x-forwarded-prefix. With this, url_for adds it again.
app.wsgi_app = ProxyFix(app.wsgi_app, x_prefix=1)


@app.get("/")
def index():
    return {"message": "Hello from {{name}}!", "next": url_for("greet", name="world")}


@app.get("/hello/<name>")
def greet(name):
    print(request.method, request.path)
    return {"message": f"Hello, {name}!"}
