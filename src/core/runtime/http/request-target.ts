/**
 * Request targets in absolute form, which a server must accept (RFC 9112, section 3.2.2).
 */

/** @returns `undefined` for another form, another scheme, or a URL with user information. */
export function parseAbsoluteTarget(
  target: string,
): { readonly host: string; readonly target: string } | undefined {
  if (target.startsWith('/')) return undefined
  const [, host, rest = ''] = /^https?:\/\/([^/?#@]+)([/?].*)?$/i.exec(target) ?? []
  return host === undefined ? undefined : { host, target: rest.startsWith('/') ? rest : `/${rest}` }
}
