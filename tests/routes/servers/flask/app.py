"""Werkzeug decodes the path, merges leading slashes, and here ignores a final one."""

from flask import Flask

app = Flask(__name__)
app.url_map.strict_slashes = False


@app.route("/admin/", methods=["GET", "POST"])
@app.route("/admin/<path:rest>", methods=["GET", "POST"])
@app.route("/export", methods=["GET", "POST"])
@app.route("/u/<user>/secret")
@app.route("/report")
@app.route("/items/<item>", methods=["DELETE"])
def protected(**_parameters: str) -> tuple[str, dict[str, str]]:
    return "PROTECTED", {"x-protected": "1"}


@app.errorhandler(404)
@app.errorhandler(405)
def public(_error: Exception) -> str:
    return "public"
