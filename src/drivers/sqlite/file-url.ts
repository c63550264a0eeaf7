/**
 * `file:` URLs of a database: `file:///var/data/shop.db`, and the relative `file:data/shop.db` that ORMs use.
 */
import { InvalidArgumentError } from '../../errors.ts'
import type { Runtime } from '../../runtime/runtime.ts'

/** Checks a URL at once. @returns finds the path. @throws {InvalidArgumentError} */
export function pathOf(given: string): (runtime: Pick<Runtime, 'disk'>) => Promise<string> {
  const text = given.trim()
  if (!/^(file:|[a-z][a-z\d+.-]+:\/\/)/i.test(text)) return async () => given
  const path = decodedPath(text)
  // Up to 0.2 every string was a path, so there can be a database with this very name.
  return async ({ disk }) => ((await disk.stat(given).catch(() => undefined)) ? given : path)
}

function decodedPath(url: string): string {
  const [, path] =
    /^file:(?:\/\/(?:localhost)?(?=\/)|\/\/(?=\.\.?\/)|(?!\/\/))([^?#]+)$/i.exec(url) ?? []
  try {
    // `/C:/data` is a path on Windows.
    if (path !== undefined) return decodeURIComponent(path).replace(/^\/(?=[a-z]:\/)/i, '')
  } catch {
    // Refused below.
  }
  // Not shown: the URL of another engine has a password.
  throw new InvalidArgumentError(
    'the URL of sqlite() names no local file; expected a path, file:data/shop.db or file:///var/data/shop.db, without query parameters',
  )
}
