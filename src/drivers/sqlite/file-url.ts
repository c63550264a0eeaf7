/**
 * `file:` URLs of a database: `file:///var/data/shop.db`, and the relative `file:data/shop.db` that ORMs use.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'

/**
 * Validates a URL immediately.
 * @returns a function that resolves the path.
 * @throws {InvalidArgumentError}
 */
export function createPathResolver(
  pathOrUrl: string,
): (runtime: Pick<Runtime, 'disk'>) => Promise<string> {
  const text = pathOrUrl.trim()
  if (!/^(file:|[a-z][a-z\d+.-]+:\/\/)/i.test(text)) return async () => pathOrUrl
  const path = decodeFileUrl(text)
  // Up to 0.2 every string was a path, so there can be a database with this very name.
  return async ({ disk }) =>
    (await disk.stat(pathOrUrl).catch(() => undefined)) ? pathOrUrl : path
}

function decodeFileUrl(url: string): string {
  const [, path] =
    /^file:(?:\/\/(?:localhost)?(?=\/)|\/\/(?=\.\.?\/)|(?!\/\/))([^?#]+)$/i.exec(url) ?? []
  try {
    // `/C:/data` is a path on Windows.
    if (path !== undefined) return decodeURIComponent(path).replace(/^\/(?=[a-z]:\/)/i, '')
  } catch {
    // Refused below.
  }
  // The message omits the URL, because that of another engine may contain a password.
  throw new InvalidArgumentError(
    'the URL of sqlite() names no local file; expected a path, file:data/shop.db or file:///var/data/shop.db, without query parameters',
  )
}
