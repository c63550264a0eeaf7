/**
 * Estimates of the heap that the state takes, for the quota. The constants are measured on 64-bit V8, and include each row's
 * share of the maps and indexes. They are not replicated: no result of a command depends on them.
 */

export const overheadBytes = {
  keyspace: 18_000,
  space: 7_500,
  record: 120,
  addition: 140,
  /** An entry in an `ExpiryIndex`. */
  expiry: 320,
  /** The same, with a name that is made of the space and the key. */
  recordExpiry: 400,
  lease: 200,
  /** A holder or a waiter. */
  leaseParty: 200,
  registrySession: 450,
  registryEntry: 160,
  clientSession: 400,
  clientResult: 80,
} as const

/** V8 stores a string with one byte for each character only if all of them are in Latin-1. */
export function textBytes(text: string): number {
  return 20 + (/[\u0100-\uffff]/.test(text) ? 2 : 1) * text.length
}

/** A running total that several maps can share. */
export interface Meter {
  bytes: number
}
