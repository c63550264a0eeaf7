/**
 * Groups lines into entries: the lines that one call of a logger wrote, such as a message with its stack trace.
 *
 * Unless the user gives `entryStart`, the rules are heuristics (`continuesEntry`). A line continues an entry if it is
 * blank, is a stack frame, or is indented further than the entry's first line. An unindented line does so only inside a
 * Python traceback, a Go panic, or an exception's message of several lines, which `OpenEntry.trace` keeps track of.
 *
 * A container's file interleaves stdout and stderr, so each of these streams has an open entry of its own.
 */
import { type Encoding, isWide, strictDecode } from '../../../core/runtime/reading/encoding.ts'
import { withoutColours } from './colours.ts'
import { type UnwrappedLine, unwrapLine } from './envelopes.ts'
import { levelOfText } from './levels.ts'
import { hasTime } from './times.ts'

export interface Entry {
  /** In bytes. */
  readonly start: number
  /** Entries of a container's two streams can overlap. */
  readonly end: number
  /** A line that follows can still continue it. */
  readonly isOpen: boolean
  readonly raw: string
}

/** How long an entry waits for a line that continues it. */
export const continuationMs = 400

interface OpenEntry {
  readonly start: number
  readonly first: UnwrappedLine
  end: number
  last: UnwrappedLine
  text: string
  /** Only empty lines follow its first line so far. */
  isOneLine: boolean
  hasFrames?: boolean
  /** The kind of stack trace that its last line belongs to, if that has lines without indentation. */
  trace?: 'python' | 'go' | 'message' | undefined
}

export interface LineReader {
  /** Bytes in a code unit. */
  readonly unit: number
  /** The position after each line end. A last line without one is left out. */
  ends(bytes: Uint8Array): number[]
  /** Bad bytes become U+FFFD. */
  decode(bytes: Uint8Array): string
  isValid(bytes: Uint8Array): boolean
}

export interface EntryRules {
  /** Replaces all other rules. */
  readonly entryStart?: RegExp | undefined
  /** The entries of the file start with a time, so a line without one continues a warning or an error. */
  readonly isTimed?: boolean | undefined
}

export function lineReader(encoding: Encoding): LineReader {
  const decoder = encoding.createDecoder({ fatal: false })
  const decodeStrictly = strictDecode(encoding)
  const text = {
    // A writer can put a byte order mark before its first line each time that it starts.
    decode: (bytes: Uint8Array) => decoder.decode(bytes).replace(/^\uFEFF/, ''),
    isValid: (bytes: Uint8Array) => decodeStrictly(bytes) !== undefined,
  }
  if (!isWide(encoding.name)) return { ...text, unit: 1, ends: narrowEnds }
  const low = encoding.name === 'utf-16le' ? 0 : 1
  return {
    ...text,
    unit: 2,
    ends(bytes) {
      const ends = []
      for (let at = 0; at + 1 < bytes.length; at += 2) {
        if (bytes[at + low] === 10 && bytes[at + 1 - low] === 0) ends.push(at + 2)
      }
      return ends
    },
  }
}

function narrowEnds(bytes: Uint8Array): number[] {
  const ends = []
  let feed = bytes.indexOf(10)
  let carriage = bytes.indexOf(13)
  while (feed >= 0 || carriage >= 0) {
    // A carriage return ends a line by itself, unless a line feed follows it.
    const isAlone = carriage >= 0 && (feed < 0 || carriage < feed - 1)
    const end = (isAlone ? carriage : feed) + 1
    ends.push(end)
    if (!isAlone) feed = bytes.indexOf(10, end)
    if (carriage >= 0 && carriage < end) carriage = bytes.indexOf(13, end)
  }
  return ends
}

/** A line of a stack trace of Node.js, Java, .NET, PHP, Python or Go, or the closing bracket of a printed object. */
const frame =
  /^\s*(?:at \S|Caused by: |Suppressed: |\.\.\. \d+ (?:more|common)|---> |--- End of |Stack trace:|\[signal SIG|\[stacktrace\]|#\d+ [/{[]|["\]})]+[,;]? *$|During handling of the above|The above exception was)/
/** pm2 can put the time before every line. */
const timedFrame = /^\d{4}-\d\d-\d\d[T ][\d:.]{5,12}(?: ?(?:Z|[+-][\d:]{4,5}))?: {3,}at \S/
const exception = /^[\w$.]*(?:Error|Exception|Throwable)\b/
const javaFrame = /^\s+(?:at |\.\.\. )/
/** The last line of a traceback, such as `KeyError: 'id'`. */
const pythonError = /^[\w.]+(?::|$)/
/** What Python prints between two chained tracebacks. */
const pythonChain = /exception( occurred)?:\s*$/
const goroutine = /^goroutine \d+ \[/
const goFunction = /^(?:created by |\S{1,300}\(.{0,300}\)$)/

/** -1 for a blank line. */
const indentOf = (text: string): number => text.search(/\S/)

/** Also notes which kind of trace the entry is in. */
function continuesEntry(entry: OpenEntry, { text }: UnwrappedLine, rules: EntryRules): boolean {
  const head = entry.first.text
  if (entry.last.isPartial === true) return true
  const indent = indentOf(text)
  if (indent < 0) return true
  if (rules.entryStart !== undefined) return text.search(rules.entryStart) < 0
  if (frame.test(text) || timedFrame.test(text)) {
    if (text.startsWith('Caused by: ') && hasTime(head)) entry.trace = 'message'
    else if (entry.trace === 'message' && javaFrame.test(text)) entry.trace = undefined
    entry.hasFrames = true
    return true
  }
  if (indent > 0) {
    // Some loggers align their levels to the right.
    const startsEntry = indent <= 4 && /^ +(?:[A-Z]{4,5}\b|\[?\d)/.test(text) && isStamped(text)
    return !startsEntry && (indent > indentOf(head) || entry.trace !== undefined)
  }
  return continuesUnindented(entry, text, rules)
}

function continuesUnindented(entry: OpenEntry, text: string, { isTimed }: EntryRules): boolean {
  const { trace } = entry
  const head = entry.first.text
  // The message of an exception can have several lines. It ends at the frames, or at a logger's next line.
  const followsFailure = isTimed && !entry.hasFrames && hasTime(head) && isAboutFailure(head)
  const isInMessage = trace === 'message' || followsFailure
  if (isInMessage && text[0] !== '{' && !isStamped(text)) return true

  entry.trace = undefined
  if (trace === 'python' && pythonError.test(text)) return true
  if (goroutine.test(text) || (trace === 'go' && goFunction.test(text))) {
    entry.trace = 'go'
    return true
  }
  if (text.startsWith('Traceback (')) {
    entry.trace = 'python'
    entry.hasFrames = true
    return pythonChain.test(entry.text.slice(-40)) || (entry.isOneLine && isAboutFailure(head))
  }
  const isLoggedException = entry.isOneLine && exception.test(text) && isAboutFailure(head)
  if (isLoggedException && hasTime(head)) entry.trace = 'message'
  return isLoggedException
}

/** Whether a logger has written the line, which then has a time or a level. */
const isStamped = (text: string): boolean => hasTime(text) || levelOfText(text) !== undefined

/** Whether this is a logger's warning or error in plain text, below which it may print the exception that it was given. */
function isAboutFailure(head: string): boolean {
  return !exception.test(head) && /warn|error/.test(levelOfText(head) ?? '') && head[0] !== '{'
}

/** Whether every unindented line of `head` has a time, up to the first warning or error. */
export function startsWithTimes(reader: LineReader, head: Uint8Array): boolean {
  let start = 0
  for (const end of reader.ends(head)) {
    const { text } = unwrapLine(reader.decode(head.subarray(start, end)).trimEnd())
    start = end
    if (indentOf(text) !== 0) continue
    if (text[0] === '{' || !hasTime(text)) return false
    if (isAboutFailure(text)) break
  }
  return start > 0
}

const isSoonAfter = (line: UnwrappedLine, earlier: UnwrappedLine): boolean =>
  Date.parse(line.time ?? '') - Date.parse(earlier.time ?? '') <= continuationMs

/** @param ends of the lines to read, rising. */
export function splitEntries(
  reader: LineReader,
  bytes: Uint8Array,
  ends: readonly number[],
  rules: EntryRules = {},
): Entry[] {
  const entries: OpenEntry[] = []
  /** The last entry of each stream. */
  const latest = new Map<string | undefined, OpenEntry>()
  /** The entry that was last added to. */
  let current: OpenEntry | undefined
  /** After a line of the other stream, an entry can be continued only for `continuationMs`. */
  const isOpenFor = (line: UnwrappedLine, entry: OpenEntry): boolean =>
    entry === current || isSoonAfter(line, entry.last)
  for (const [index, end] of ends.entries()) {
    const start = ends[index - 1] ?? 0
    // A writer that does not append leaves a hole of zeros after a truncation.
    const decoded = reader.decode(bytes.subarray(start, end)).replaceAll('\0', '')
    const line = unwrapLine(withoutLineEnd(decoded))
    const entry = latest.get(line.stream)
    const isOpen = entry !== undefined && (entry.last.isPartial || isOpenFor(line, entry))
    const isContinued = isOpen && continuesEntry(entry, line, rules)
    if (isContinued) {
      entry.isOneLine &&= entry.last.isPartial === true || indentOf(line.text) < 0
      entry.text += entry.last.isPartial === true ? line.text : `\n${line.text}`
      entry.last = line
      entry.end = end
      current = entry
    } else if (indentOf(line.text) >= 0) {
      const trace = line.text.startsWith('Traceback (') ? 'python' : undefined
      current = { start, end, first: line, last: line, text: line.text, isOneLine: true, trace }
      entries.push(current)
      latest.set(line.stream, current)
    }
  }
  const open = [...latest.values()].filter((entry) => current && isOpenFor(current.last, entry))
  return entries.map((entry) => ({
    start: entry.start,
    end: entry.end,
    isOpen: open.includes(entry),
    // A container runtime can cut a line within a colour code.
    raw: entry.first.wrap?.(withoutColours(entry.text).trimEnd()) ?? entry.text.trimEnd(),
  }))
}

/**
 * The position from which entries must wait for the next read: the last one, and all that reach past that position.
 * @param waitsForOpen the open entry of the other stream waits too.
 */
export function firstPendingPosition(
  entries: readonly Entry[],
  waitsForOpen: boolean,
): number | undefined {
  let position = entries.at(-1)?.start
  if (position === undefined) return undefined
  for (const { start, end, isOpen } of entries.toReversed()) {
    if (end > position || (waitsForOpen && isOpen)) position = start
  }
  return position
}

function withoutLineEnd(line: string): string {
  if (line.endsWith('\r\n')) return line.slice(0, -2)
  return line.endsWith('\n') || line.endsWith('\r') ? line.slice(0, -1) : line
}
