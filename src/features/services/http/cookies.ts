/**
 * The `Cookie` header (RFC 6265, section 5.4).
 */

/** The first value of that name that is not empty. Browsers send the cookie with the longest path first. */
export function cookieValue(header: string | undefined, name: string): string | undefined {
  const prefix = `${name}=`
  for (const pair of header?.split(';') ?? []) {
    // Only spaces: `trim` would let a name that begins with other white space pass as a `__Host-` cookie.
    const text = pair.replace(/^ +/, '')
    const value = text.startsWith(prefix) ? text.slice(prefix.length).split(' ', 1)[0] : undefined
    if (value) return value
  }
  return undefined
}
