import time

from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import path

from .models import Note


def page(request: HttpRequest) -> HttpResponse:
    if request.method == "POST":
        Note.objects.create(text=request.POST["text"])
        return redirect(request.build_absolute_uri("/"))
    return render(request, "page.html", {"notes": Note.objects.all()})


def slow(_: HttpRequest) -> HttpResponse:
    print("slow request began")
    time.sleep(3)
    return HttpResponse("done")


urlpatterns = [path("", page), path("slow", slow)]
