name: Bug
description: Something does not work as the manual says. For a vulnerability, read SECURITY.md instead.
body:
  - type: textarea
    id: what
    attributes:
      label: What did you do, and what happened?
      description: The commands with their output, and what you expected. Leave out tokens and passwords.
    validations:
      required: true
  - type: textarea
    id: cluster
    attributes:
      label: Your cluster
      description: The output of `pontoon version`, `pontoon status` and `pontoon machines`, and the machines' system and Docker version.
      render: text
    validations:
      required: true
