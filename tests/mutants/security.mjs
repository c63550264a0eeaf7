/** Bugs in a key rotation, while some processes lack the new secret. */
export const security = [
  {
    id: 'unknown-secret-is-dead-letter',
    trial: 'rotation',
    file: 'src/node/encryption/messages.ts',
    from: "if (outcomeOf(error) !== 'invalid') return message",
    to: '',
    breaks: 'a message of a newer secret is given up as forged',
  },
  {
    id: 'relay-passes-unknown-secret',
    trial: 'rotation',
    file: 'src/messaging/outbox/relay.ts',
    from: 'if (blocked.has(target)) continue',
    to: '',
    breaks: 'a message overtakes one of its key that the relay cannot decrypt',
  },
]
