/**
 * What container runtimes put around each line of output: the CRI format of Kubernetes, and Docker's `json-file`.
 */
import { withoutColours } from './colours.ts'

export interface UnwrappedLine {
  /** What the program wrote, without colour codes. */
  readonly text: string
  /** The runtime cut a long line, and the next one of this `stream` has more of it. */
  readonly isPartial?: boolean
  readonly stream?: string
  readonly time?: string
  /** Puts a text into this envelope. */
  readonly wrap?: (text: string) => string
}

const cri = /^(\d{4}-\d\d-\d\dT\S{9,30}) (stdout|stderr) ([FP])(?: |$)/

type Fields = Readonly<Record<string, unknown>>

export function jsonFields(
  text: string,
  parse: (text: string) => unknown = JSON.parse,
): Fields | undefined {
  try {
    return text.startsWith('{') ? (parse(text) as Fields) : undefined
  } catch {
    return undefined // it is text that starts with a brace
  }
}

export function unwrapLine(line: string): UnwrappedLine {
  const [prefix, time = '', stream = '', mark] = cri.exec(line) ?? []
  if (prefix !== undefined) {
    const wrap = (text: string): string => `${time} ${stream} F ${text}`
    const text = withoutColours(line.slice(prefix.length))
    return { text, isPartial: mark === 'P', stream, time, wrap }
  }
  const fields = line.startsWith('{"log":"') ? jsonFields(line) : undefined
  if (typeof fields?.stream !== 'string') return { text: withoutColours(line) }
  const log = String(fields.log)
  return {
    text: withoutColours(log).replace(/\r?\n$/, ''),
    // Docker cuts at 16 KiB of UTF-8.
    isPartial: !log.endsWith('\n') && log.length > 4_000,
    stream: fields.stream,
    time: typeof fields.time === 'string' ? fields.time : '',
    wrap: (text) => JSON.stringify({ ...fields, log: `${text}\n` }),
  }
}
