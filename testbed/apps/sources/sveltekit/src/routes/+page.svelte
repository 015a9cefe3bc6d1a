<script>
  let { data } = $props();
</script>

<h1>edition-1</h1>
<form method="post"><input name="text" /></form>
<p>{data.notes}</p>
