/**
 * The hash chain of an audit log. Each link is an HMAC over an entry and the previous link.
 *
 * Only the head stores a link. An entry stores a digest of its link, called the proof. An attacker who deletes the newest
 * entries therefore cannot rebuild a matching head from the table.
 */
import { outcomeOf } from '../../../core/errors/errors.ts'
import type { Encryption } from '../../../core/ports/data/encryption.ts'
import type { Head, Row } from './audit-table.ts'

export interface HashChain {
  extend(head: Head, at: number, text: string): { readonly row: Row; readonly link: string }
  /** @returns the head after this row, or `undefined` if the row does not follow. */
  verifyNext(head: Head, row: Row): Head | undefined
  decrypt(row: Row): string
}

export function createHashChain(encryption: Encryption, path: string): HashChain {
  const cipherContext = (number: number, at: number) => ['audit', path, String(number), String(at)]
  const decrypt = ({ entry, number, at }: Row): string =>
    encryption.decrypt(entry, cipherContext(number, at))

  function next(head: Head, at: number, entry: string): ReturnType<HashChain['extend']> {
    const number = head.number + 1
    const link = encryption.digest(
      JSON.stringify([...cipherContext(number, at), head.link, entry]),
      entry,
    )
    return { link, row: { number, at, entry, proof: encryption.digest(link, entry) } }
  }

  return {
    decrypt,
    extend: (head, at, text) =>
      next(head, at, encryption.encrypt(text, cipherContext(head.number + 1, at))),
    verifyNext(head, row) {
      try {
        // Decrypting rejects a plaintext entry, whose link anyone could have computed.
        decrypt(row)
      } catch (error) {
        if (outcomeOf(error) === 'invalid') return undefined
        throw error
      }
      const { link, row: expected } = next(head, row.at, row.entry)
      const follows = row.number === expected.number && row.proof === expected.proof
      return follows ? { number: row.number, link } : undefined
    },
  }
}
