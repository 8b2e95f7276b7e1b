"""Django matches the decoded path, and its views get all methods."""

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse
from django.urls import path, re_path

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="for tests")


def protected(_request: HttpRequest, **_parameters: str) -> HttpResponse:
    return HttpResponse("PROTECTED", headers={"x-protected": "1"})


def public(_request: HttpRequest) -> HttpResponse:
    return HttpResponse("public")


urlpatterns = [
    re_path(r"^admin/", protected),
    re_path(r"^export/?$", protected),
    path("u/<user>/secret", protected),
    path("report", protected),
    re_path("", public),
]
app = get_wsgi_application()
