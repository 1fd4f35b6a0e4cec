services:
  web:
    labels: [source=override]
