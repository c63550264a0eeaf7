/**
 * Order of texts by their UTF-8 bytes, which is that of their code points. Texts are compared by UTF-16 units, where
 * what lies beyond U+FFFF comes before U+E000: so these units change places.
 */
const surrogates = 0xd800
const afterSurrogates = 0xe000

/** @returns a text that stands for `text` where units are compared. */
export function utf8Order(text: string): string {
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
