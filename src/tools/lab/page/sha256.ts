/**
 * The Lab's build puts this in the place of `src/core/runtime/sha256.ts`. The coordinators that it runs need a synchronous hash,
 * and browsers have none.
 */
import { sha256 } from '@noble/hashes/sha2.js'
import { toHex } from '../../../core/runtime/bytes.ts'

export const sha256Hex = (data: Uint8Array | string): string =>
  toHex(sha256(typeof data === 'string' ? new TextEncoder().encode(data) : data))
