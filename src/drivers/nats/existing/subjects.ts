/**
 * Subjects with wildcards: `*` stands for one token, and a final `>` for one or more.
 */

export const hasWildcard = (subject: string): boolean =>
  subject.split('.').some((token) => token === '*' || token === '>')

/** Whether every subject that `inner` matches is matched by `filter`. */
export function covers(filter: string, inner: string): boolean {
  const tokens = filter.split('.')
  const others = inner.split('.')
  for (const [index, token] of tokens.entries()) {
    const other = others[index]
    if (other === undefined) return false
    if (token === '>') return true
    if (other === '>' || (token !== '*' && token !== other)) return false
  }
  return tokens.length === others.length
}

/** Whether some subject matches both. */
export function overlaps(first: string, second: string): boolean {
  const tokens = first.split('.')
  const others = second.split('.')
  for (const [index, token] of tokens.entries()) {
    const other = others[index]
    if (other === undefined) return false
    if (token === '>' || other === '>') return true
    if (token !== '*' && other !== '*' && token !== other) return false
  }
  return tokens.length === others.length
}
