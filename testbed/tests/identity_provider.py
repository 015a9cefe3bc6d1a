"""An OpenID provider on loopback: Django OAuth Toolkit, with a new signing key at each start.

usage: identity_provider.py PORT REDIRECT_URL

The client is `pontoon` with the secret `client secret`. Each person's password is their name. The database is in the current folder.
"""

import sys
from typing import Any

import django
from django.conf import settings
from jwcrypto.jwk import JWK

# Whether the address is verified, and the groups.
PEOPLE = {"tester": (True, ["qa"]), "operator": (True, ["ops"]), "unverified": (False, ["ops"]), "stranger": (True, [])}
LOGIN = '<main><form method="post">{% csrf_token %}{{ form }}<button>Log in</button></form></main>'
urlpatterns: list[Any] = []


def main(port: str, redirect_url: str) -> None:
    provider: dict[str, Any] = {
        "OIDC_ENABLED": True,
        "OIDC_RSA_PRIVATE_KEY": JWK.generate(kty="RSA", size=2048).export_to_pem(private_key=True, password=None).decode(),
        "PKCE_REQUIRED": True,
        "SCOPES": {"openid": "", "email": "", "groups": ""},
    }
    loaders = [("django.template.loaders.locmem.Loader", {"registration/login.html": LOGIN})]
    settings.configure(
        SECRET_KEY="for tests",
        ALLOWED_HOSTS=["127.0.0.1"],
        ROOT_URLCONF=__name__,
        INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions", "oauth2_provider"],
        MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware", "django.contrib.auth.middleware.AuthenticationMiddleware"],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "provider.sqlite3"}},
        TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "OPTIONS": {"loaders": loaders}}],
        PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
        OAUTH2_PROVIDER=provider,
    )
    django.setup()
    # Django's models can be imported only now.
    from django.contrib.auth.models import User
    from django.contrib.auth.views import LoginView
    from django.core.management import call_command
    from django.core.servers.basehttp import run
    from django.core.wsgi import get_wsgi_application
    from django.urls import include, path
    from oauth2_provider.models import Application
    from oauth2_provider.oauth2_validators import OAuth2Validator

    def claims(_: OAuth2Validator, request: django.http.HttpRequest) -> dict[str, object]:
        is_verified, groups = PEOPLE[request.user.username]
        return {"email": f"{request.user.username}@example.org", "email_verified": is_verified, "groups": groups or None}

    OAuth2Validator.get_additional_claims = claims
    OAuth2Validator.oidc_claim_scope["groups"] = "groups"
    urlpatterns.extend([path("o/", include("oauth2_provider.urls")), path("accounts/login/", LoginView.as_view())])
    call_command("migrate", verbosity=0)
    if not User.objects.exists():
        for name in PEOPLE:
            User.objects.create_user(name, password=name)
        Application.objects.create(
            client_id="pontoon",
            client_secret="client secret",
            client_type="confidential",
            authorization_grant_type="authorization-code",
            algorithm="RS256",
            redirect_uris=redirect_url,
            skip_authorization=True,
        )
    run("127.0.0.1", int(port), get_wsgi_application(), threading=True, on_bind=lambda _: print("ready", flush=True))


if __name__ == "__main__":
    main(*sys.argv[1:])
