/**
 * Decryption for a rotation, which goes on past a value that it cannot read.
 */
import { outcomeOf } from '../../../core/errors/errors.ts'
import { type Keyring, keyIdOf } from '../../../core/primitives/encryption/keyring.ts'

/** @returns `undefined` if its secret is missing or it is damaged. The report then counts it as remaining. */
export function tryDecrypt(
  keys: Keyring,
  stored: string,
  place: readonly string[],
): string | undefined {
  if (!keys.keyIds.includes(keyIdOf(stored))) return undefined
  try {
    return keys.decrypt(stored, place)
  } catch (error) {
    if (outcomeOf(error) === 'invalid') return undefined
    throw error
  }
}
