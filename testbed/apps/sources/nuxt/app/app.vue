<script setup>
const { data } = await useFetch("/api/notes");
</script>

<template>
  <h1>edition-1</h1>
  <form method="post" action="/api/notes"><input name="text" /></form>
  <p>{{ data.notes }}</p>
</template>
