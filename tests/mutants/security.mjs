/** Bugs in a key rotation, while some processes lack the new secret. */
export const security = [
  {
    id: 'unknown-secret-is-dead-letter',
    scenario: 'rotation',
    file: 'src/node/encryption/messages.ts',
    from: "if (outcomeOf(error) !== 'invalid') return message",
    to: '',
    breaks: 'a message of a newer secret is given up as forged',
  },
]
