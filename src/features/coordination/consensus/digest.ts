/**
 * The short digest that logs, backups and members use to compare texts. It is part of their formats.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'

export const digestLength = 16
const digestKey = new Uint8Array(32)

/** Detects accidental differences between texts. It is not a security measure. */
export function digestOf({ runtime }: HoldfastNode, text: string): string {
  return runtime.cryptography.hmac(digestKey, text).slice(0, digestLength)
}
