package main

// page is a self-contained HTML template.
const page = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{{.App}} is running</title>
<style>
  :root {
    color-scheme: light dark;
    --text: #16202a;
    --muted: #5d6b78;
    --border: #dde3e8;
    --background: #f5f7f9;
    --card: #fff;
    --success: #1b8a5a;
  }
  @media (prefers-color-scheme: dark) {
    :root {
      --text: #e8edf1;
      --muted: #97a5b1;
      --border: #2c3843;
      --background: #10171d;
      --card: #18222b;
      --success: #4cc38a;
    }
  }
  body {
    margin: 0;
    min-height: 100vh;
    display: grid;
    place-items: center;
    background: var(--background);
    color: var(--text);
    font: 16px/1.5 system-ui, sans-serif;
  }
  main {
    box-sizing: border-box;
    width: min(30rem, 92vw);
    padding: 2rem;
    background: var(--card);
    border: 1px solid var(--border);
    border-radius: 12px;
  }
  h1 { margin: 0; font-size: 1.6rem; line-height: 1.2; overflow-wrap: anywhere }
  h1::before {
    content: "";
    display: inline-block;
    width: .6em;
    height: .6em;
    margin-right: .5em;
    border-radius: 50%;
    background: var(--success);
  }
  p { margin: .6rem 0 1.4rem; color: var(--muted) }
  dl {
    display: grid;
    grid-template-columns: auto 1fr;
    gap: .5rem 1.5rem;
    margin: 0;
    padding-top: 1.2rem;
    border-top: 1px solid var(--border);
  }
  dt { color: var(--muted) }
  dd { margin: 0; font-family: ui-monospace, monospace; font-size: .95em; overflow-wrap: anywhere }
</style>
<main>
  <h1>{{.App}} is running</h1>
  <p>This app was deployed without an inbound connection. The agent fetched the command from the server.</p>
  <dl>
  {{- range .Fields}}
    <dt>{{.Name}}</dt><dd>{{.Value}}</dd>
  {{- end}}
  </dl>
</main>
</html>
`
