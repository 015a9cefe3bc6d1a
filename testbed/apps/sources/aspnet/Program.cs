using System.Collections.Concurrent;
using Microsoft.AspNetCore.Http.Extensions;

var app = WebApplication.Create(args);
var notes = new ConcurrentQueue<string?>();

app.UseStaticFiles();
app.MapGet("/", () => Results.Content($"""
    <link rel="stylesheet" href="/style.css"><h1>edition-1</h1>
    <form method="post"><input name="text"></form>{string.Join(' ', notes)}
    """, "text/html"));
app.MapPost("/", async (HttpRequest request) =>
{
    notes.Enqueue((await request.ReadFormAsync())["text"]);
    return Results.Redirect(request.GetEncodedUrl());
});
app.MapGet("/slow", async () =>
{
    Console.WriteLine("slow request began");
    await Task.Delay(3000);
    return "done";
});
app.Run();
Console.WriteLine("cleanup finished");
