/**
 * Sorts text by UTF-8 bytes, which is code point order. JavaScript compares UTF-16 units, where characters above U+FFFF sort
 * before U+E000, so the sort key swaps those two ranges.
 */
const surrogates = 0xd800
const afterSurrogates = 0xe000

/** @returns a key whose UTF-16 order is the UTF-8 order of `text`. */
export function utf8SortKey(text: string): string {
  let isOrdered = true
  for (let at = 0; at < text.length && isOrdered; at += 1) {
    isOrdered = text.charCodeAt(at) < surrogates
  }
  if (isOrdered) return text
  return Array.from({ length: text.length }, (_, at) => {
    const unit = text.charCodeAt(at)
    if (unit < surrogates) return text[at]
    return String.fromCharCode(unit < afterSurrogates ? unit + 0x2000 : unit - 0x800)
  }).join('')
}
