/**
 * A stored key is the feature's name followed by the user's key. Slashes in the name are escaped, so that no two pairs
 * collide.
 */
import { requireText } from '../../ports/arguments.ts'

export function escapedKeyPrefix(name: string): string {
  return `${name.replaceAll('%', '%25').replaceAll('/', '%2F')}/`
}

/** @param key 1 to 200 characters. @throws {InvalidArgumentError} */
export function requireKey(name: string, key: string): void {
  requireText(`key of "${name}"`, key, 200)
}
