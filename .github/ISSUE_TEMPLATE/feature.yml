name: Feature
description: Something that keeps you from using Pontoon.
body:
  - type: textarea
    id: need
    attributes:
      label: What do you want to do?
      description: Your app and machines, and how you do it today.
    validations:
      required: true
