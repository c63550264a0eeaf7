/**
 * Keeps a response out of shared caches. `Set-Cookie` alone does not (RFC 9111, section 7.3), so a cache could give one
 * client's cookie to others.
 */

/** Whether a CDN or proxy obeys this header before `Cache-Control`. @param name in lower case. */
export function overridesCacheControl(name: string): boolean {
  return /-cache-control$|^(surrogate-control|edge-control|x-accel-expires)$/.test(name)
}

/** `Cache-Control` with `private`, and with the directives that are meant for the browser. */
export function privateCacheControl(header = ''): string {
  const directives = (header.match(/(?:[^,"]|"[^"]*")+/g) ?? []).map((directive) =>
    directive.trim(),
  )
  const kept = directives.filter((directive) => !/^(public|private|s-maxage)\b/i.test(directive))
  return ['private', ...kept].join(', ')
}
