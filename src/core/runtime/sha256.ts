/**
 * SHA-256 for stored names and fingerprints. It is pure and synchronous, so the simulator need not control it.
 */
import { createHash } from 'node:crypto'

/** @param data bytes, or text for its UTF-8. @returns 64 lower-case digits. */
export const sha256Hex = (data: Uint8Array | string): string =>
  createHash('sha256').update(data).digest('hex')
