export * from "@workspace/notes";
