/**
 * Cuts a JSON array into the texts of its elements, or a sequence of pretty-printed objects into theirs, with one value in
 * memory at a time. It follows only brackets and strings; the values are parsed afterwards. A fault in this outer structure
 * fails the job, because the number of records that it hides is unknown.
 */

import { SchemaMismatchError } from '../../../../core/errors/errors.ts'
import { concatBytes } from '../../../../core/runtime/bytes.ts'
import { strictDecode, utf8 } from '../../../../core/runtime/reading/encoding.ts'
import { blockBytes, lineBytesMax, UnreadableLine } from '../../../../core/runtime/reading/lines.ts'
import { jsonDepthMax } from '../../../../core/runtime/text/exact-json.ts'
import type { BadRecord } from '../bad-record.ts'
import type { TextFile } from '../text-file.ts'

type Texts = (string | BadRecord)[]

const quote = 34
const comma = 44
const backslash = 92
const openArray = 91
const closeArray = 93
const openObject = 123
const closeObject = 125

export async function* readValueTexts(file: TextFile): AsyncGenerator<Texts> {
  const splitter = createValueSplitter(file)
  for await (const chunk of file.bytes()) {
    for (let at = 0; at < chunk.length; at += blockBytes)
      yield splitter.push(chunk.subarray(at, at + blockBytes))
  }
  splitter.end()
}

function createValueSplitter({ path, reject }: TextFile) {
  const decode = strictDecode(utf8)
  const unreadable = reject(new UnreadableLine('encoding', 'the value is not UTF-8'))
  let line = 1
  /** Between the brackets of the outer array, whose elements are the values. */
  let isInArray = false
  /** The state of the current value: its first line (0 between values), its bytes from earlier blocks and its bracket depth. */
  let valueLine = 0
  let pieces: Uint8Array[] = []
  let length = 0
  let depth = 0
  let isInString = false
  let isEscaped = false

  const fault = (reason: string) =>
    new SchemaMismatchError(`${path}:${valueLine || line}: ${reason}`, {
      details: { file: path, line: valueLine || line },
    })

  /** In a file of another encoding, the second byte of a character may have escaped the closing quote. */
  function unclosedQuote(last: Uint8Array): Error {
    const isText = decode(concatBytes([...pieces, last])) !== undefined
    return fault(isText ? `a quote in line ${line - 1} is not closed` : unreadable.reason)
  }

  function take(last: Uint8Array): Texts[number] {
    const bytes = pieces.length === 0 ? last : concatBytes([...pieces, last])
    pieces = []
    length = 0
    valueLine = 0
    return decode(bytes) ?? unreadable
  }

  /** @returns whether a value begins with the byte. */
  function startsValue(byte: number): boolean {
    if (byte <= 32 || byte === comma) return false
    if (byte === (isInArray ? closeArray : openArray)) {
      isInArray = !isInArray
      return false
    }
    if (byte !== closeObject && (isInArray || byte === openObject)) return true
    throw fault('the file is not JSON here; expected an array, objects, or one value on each line')
  }

  function push(bytes: Uint8Array): Texts {
    const texts: Texts = []
    let from = 0
    for (let at = 0; at < bytes.length; at++) {
      const byte = bytes[at] as number
      if (byte === 10) line += 1
      if (valueLine === 0) {
        if (!startsValue(byte)) continue
        valueLine = line
        from = at
      }
      if (isInString) {
        if (byte === 10) throw unclosedQuote(bytes.subarray(from, at))
        isInString = isEscaped || byte !== quote
        isEscaped = !isEscaped && byte === backslash
      } else if (byte === quote) isInString = true
      else if (byte === openArray || byte === openObject) {
        depth += 1
        if (depth > jsonDepthMax)
          throw fault(`the JSON is nested more than ${jsonDepthMax} levels deep`)
      } else if (depth === 0 && (byte === comma || byte === closeArray)) {
        // A number, string or literal has no closing bracket, and ends at the next comma or at the end of the array.
        texts.push(take(bytes.subarray(from, at)))
        isInArray = byte === comma
      } else if (depth > 0 && (byte === closeArray || byte === closeObject)) {
        depth -= 1
        if (depth === 0) texts.push(take(bytes.subarray(from, at + 1)))
      }
    }
    if (valueLine === 0) return texts
    pieces.push(bytes.subarray(from))
    length += bytes.length - from
    if (length <= lineBytesMax) return texts
    throw fault(
      `the value has more than ${lineBytesMax} bytes; expected smaller records, in an array or one on each line`,
    )
  }

  return {
    push,
    end(): void {
      if (valueLine > 0 || isInArray)
        throw fault('the JSON is not closed at the end of the file; is it cut off?')
    },
  }
}
