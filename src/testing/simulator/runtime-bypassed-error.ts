/** Simulated code used the real clock, randomness or network, so its run cannot be replayed. */
export class RuntimeBypassedError extends Error {
  override readonly name = 'RuntimeBypassedError'
}
