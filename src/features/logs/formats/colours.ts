/**
 * Removes terminal escape sequences from a log line, also where a logger has escaped them.
 */

// biome-ignore lint/suspicious/noControlCharactersInRegex: the escape sequences of terminals
const literal = /\x1b(?:\[[\d;:?]{0,64}[A-Za-z]|\(B|\][^\x07\x1b\n]{0,2048}(?:\x07|\x1b\\))/g
/** As JSON writes them, and the colours in the quoted strings of Go, Python and Ruby. */
const escaped =
  /(?<!\\)(\\+)(?:u001[bB](?:\[[\d;:?]{0,64}[A-Za-z]|\(B|\][^"\\]{0,2048}\1(?:u0007|u001[bB]\1\1))|(?:x1[bB]|033|e)\[[\d;:]{0,64}m)/g
const rsyslogEscape = /#033\[[\d;:?]{0,64}[A-Za-z]/g
/** journald writes a message with control characters as an array of bytes. */
const journaldBytes = /(?<="MESSAGE" ?: ?)\[([\d, ]+)\]/
const utf8 = new TextDecoder()

/** Each level of quoting doubles the sequence's backslash. The rest of the run belongs to the text before it. */
const otherBackslashes = (_: string, run: string): string => run.slice(run.length & -run.length)

const quotedBytes = (_: string, list: string): string =>
  JSON.stringify(utf8.decode(Uint8Array.from(list.split(','), Number)))

/** A line of JSON stays valid. */
export function withoutColours(line: string): string {
  let text = line.includes('\x1b') ? line.replace(literal, '') : line
  if (!text.includes('[') && !text.includes('\\')) return text
  if (text.includes('"__REALTIME_TIMESTAMP"')) text = text.replace(journaldBytes, quotedBytes)
  if (text.includes('\\')) text = text.replace(escaped, otherBackslashes)
  return text.includes('#033') ? text.replace(rsyslogEscape, '') : text
}
