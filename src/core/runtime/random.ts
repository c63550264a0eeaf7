/**
 * Randomness in labelled streams, such as `retry-jitter`. The simulator has one generator for each stream of each process.
 * Removing a fault from a failing run therefore does not change every later draw, which lets failures be shrunk. In
 * production, all streams use the system's cryptographic generator.
 */
export interface RandomSource {
  /** Uniform in [0, 1). */
  fraction(stream: string): number
  /** `length` uniform bytes, 0 to 65_536. */
  bytes(stream: string, length: number): Uint8Array<ArrayBuffer>
  /** 128 random bits as 32 hex digits: unique without coordination. */
  id(stream: string): string
}
