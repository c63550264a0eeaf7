/**
 * Character folding: reduces a word to the letters that people type for it. Marks that make another letter, such as those
 * of й or of Hindi's vowels, stay. What comes out is stored, so it is a format.
 */

/** Letters that Unicode does not decompose, by what replaces them. */
const replaced: Readonly<Record<string, string>> = {
  a: 'ⱥɑ',
  b: 'ƀɓ',
  c: 'ƈȼ',
  d: 'đðɗɖ',
  e: 'əǝɛɇ',
  f: 'ƒ',
  g: 'ǥɠɣ',
  h: 'ħ',
  i: 'ıɨɩ',
  j: 'ȷɉ',
  k: 'ƙ',
  l: 'łƚ',
  n: 'ŋɲ',
  o: 'øɔɵ',
  q: 'ĸ',
  r: 'ɍ',
  t: 'ŧƭ',
  u: 'ʉ',
  v: 'ʋ',
  y: 'ƴɏ',
  z: 'ƶȥʒ',
  ae: 'æ',
  oe: 'œ',
  ss: 'ß',
  th: 'þ',
  σ: 'ς',
  // Arabic: alef wasla; alef maksura and Persian yeh; teh marbuta; Persian kaf.
  '\u0627': '\u0671',
  '\u064a': '\u0649\u06cc',
  '\u0647': '\u0629',
  '\u0643': '\u06a9',
}
const replacements = new Map(
  Object.entries(replaced).flatMap(([by, letters]) => [...letters].map((letter) => [letter, by])),
)

/** What is no part of a word, invisible characters, apostrophes that count as letters, and the Arabic tatweel. */
const dropped = /[^\p{L}\p{N}\p{M}]|\p{DI}|[\u02b9-\u02bf\u0640]/gu
const optionalMarks = /([\p{sc=Latin}\p{sc=Greek}\p{sc=Arabic}\p{sc=Hebrew}\p{sc=Syriac}])\p{M}+/gu
/** The dots of ё, and the stress marks of vowels. */
const cyrillicMarks = /(?<=е)\u0308[\u0300\u0301]?|(?<=[аеиоуыэюяієъ]\u0308?)[\u0300\u0301]/gu
const digit = /\p{Nd}/u

/** Unicode encodes each set of decimal digits as a run from zero to nine. */
function asciiDigit(character: string): string {
  const code = character.codePointAt(0) ?? 0
  let zero = code
  while (digit.test(String.fromCodePoint(zero - 1))) zero -= 1
  return String((code - zero) % 10)
}

export function foldWord(word: string): string {
  return word
    .normalize('NFKD')
    .toLowerCase()
    .replace(dropped, '')
    .replace(optionalMarks, '$1')
    .replace(cyrillicMarks, '')
    .replace(
      /[^a-z\d]/gu,
      (character) =>
        replacements.get(character) ?? (digit.test(character) ? asciiDigit(character) : character),
    )
    .normalize('NFC')
}
