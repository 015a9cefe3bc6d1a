export default defineEventHandler(async (event) => {
  await add((await readBody(event)).text);
  return sendRedirect(event, new URL("/", getRequestURL(event)).href, 303);
});
