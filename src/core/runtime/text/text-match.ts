/**
 * The rule of the console's text filters, on the server and in the page.
 */

/**
 * Whether a text contains `wanted`, in any case. A number at either end must match whole, so `tenant-1` does not find
 * `tenant-10`. A `*` at that end lifts the rule, and so does a word such as `7f3a9`, which is a piece of a random id.
 */
export function textMatcher(wanted: string): (text: string) => boolean {
  const literal = wanted
    .replace(/^\*|\*$/g, '')
    // JSON is pasted with or without this space.
    .split(/": ?/)
    .map(RegExp.escape)
    .join('": ?')
  const before = /^\d+(?![a-z\d])/i.test(wanted) ? '(?<!\\d)' : ''
  const after = /(?<![a-z\d])[a-z]*\d+$/i.test(wanted) ? '(?!\\d)' : ''
  const pattern = new RegExp(before + literal + after, 'i')
  return (text) => pattern.test(text)
}
