// Loaded before servers that have no setting to trust a proxy. They ask the socket whether a request came over HTTPS,
// and otherwise refuse its forms for their Origin. Only balancers reach a servo, and they always set this header.
require("node:diagnostics_channel").subscribe?.("http.server.request.start", ({ request, socket }) => {
  socket.encrypted = request.headers["x-forwarded-proto"] === "https";
});
