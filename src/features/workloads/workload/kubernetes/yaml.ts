/**
 * Writes YAML that the parser of Kubernetes, which follows YAML 1.1, reads back unchanged.
 */

/** JSON allows these unescaped. YAML refuses them, or takes them for line breaks. */
const unprintable = /[\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff]/g

/** A double-quoted scalar on one line. Half a surrogate pair becomes U+FFFD, as in the arguments of a child process. */
export function quoteYaml(text: string): string {
  return JSON.stringify(text.toWellFormed()).replace(
    unprintable,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
}

/** Block style, with every string quoted. What is absent or empty is left out. */
export function yamlLines(value: unknown): string[] {
  if (value === undefined) return []
  if (typeof value === 'string') return [quoteYaml(value)]
  if (typeof value !== 'object' || value === null) return [JSON.stringify(value)]
  if (Array.isArray(value)) {
    return value.flatMap((item) =>
      yamlLines(item).map((line, index) => `${index === 0 ? '-' : ' '} ${line}`),
    )
  }
  return Object.entries(value).flatMap(([name, member]) => {
    const isPlain = /^(?!(y|n|yes|no|on|off|true|false|null)$)[a-z][\w./-]*$/i.test(name)
    const key = isPlain ? name : quoteYaml(name)
    const lines = yamlLines(member)
    if (lines.length === 0) return []
    return typeof member === 'object'
      ? [`${key}:`, ...lines.map((line) => `  ${line}`)]
      : [`${key}: ${lines[0]}`]
  })
}
