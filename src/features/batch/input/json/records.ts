/**
 * The JSON reader: gives a record for each line of a split. A file that is one array, or whose values span lines, is read by
 * its first split.
 */

import { splitLines } from '../../../../core/runtime/reading/lines.ts'
import {
  type JsonOptions,
  jsonDepthMax,
  mayHaveBigInteger,
  parseJson,
} from '../../../../core/runtime/text/exact-json.ts'
import { BadRecord, type Batch, reasonOf } from '../bad-record.ts'
import type { Split } from '../splits.ts'
import type { Sample, TextFile } from '../text-file.ts'
import { readValueTexts } from './value-texts.ts'

/** An array of objects that is the only line of its file. Whether it is one record or many depends on the program. */
export class LoneArray {
  readonly elements: unknown[]

  constructor(elements: unknown[]) {
    this.elements = elements
  }
}

export async function* readJson(file: TextFile, split: Split): AsyncGenerator<Batch> {
  const { input, start, end } = split
  const layout = await detectLayout(file, input.array)
  if (layout === 'lines') {
    for await (const block of file.blocks(start, end))
      yield typeof block === 'string' ? parseRecords(block, input) : [file.reject(block)]
  } else if (start === 0 && layout === 'values') {
    for await (const texts of readValueTexts(file))
      yield texts.map((text) => (typeof text === 'string' ? parseRecord(text, input, true) : text))
  } else if (start === 0) {
    const record = parseRecord((await file.sample()).text, input, true)
    yield [Array.isArray(record) ? new LoneArray(record) : record]
  }
}

async function detectLayout(file: TextFile, array: boolean | undefined) {
  if (array !== undefined) return array ? 'values' : 'lines'
  const sample: Sample = await file.sample()
  const startsWithLongLine = sample.unreadable?.problem === 'length' && sample.text.trim() === ''
  if (startsWithLongLine) return (await beginsArray(file)) ? 'values' : 'lines'
  const [first = '', second] = splitLines(sample.text.trim()).filter((line) => line.trim() !== '')
  if (!/^[[{]/.test(first)) return 'lines'
  // The sample lacks that line, so it cannot show that the file has only one.
  if (second === undefined && sample.unreadable) return /^[[{]$/.test(first) ? 'values' : 'lines'
  if (second === undefined && sample.isWhole && /^\[\s*[{\]]/.test(first)) return 'lone array'
  if (second === undefined && sample.isWhole && /^\{.*\},? ?\{/s.test(first))
    return parseRecord(first, {}, false) instanceof BadRecord ? 'values' : 'lines'
  if (second === undefined && !sample.isWhole && /^[[{]$/.test(first)) return 'values'
  if (second === undefined || !(parseRecord(first, {}, false) instanceof BadRecord)) return 'lines'
  // A first line that was cut off is followed by a whole value.
  const isFollowedByValue =
    /^[[{]/.test(second) && !(parseRecord(second, {}, false) instanceof BadRecord)
  return isFollowedByValue && !/^\[(.*,)?$/.test(first.trim()) ? 'lines' : 'values'
}

async function beginsArray(file: TextFile): Promise<boolean> {
  for await (const bytes of file.bytes(4_096)) {
    const first = bytes.find((byte) => byte > 32)
    if (first !== undefined) return first === 91
  }
  return false
}

function parseRecords(block: string, options: JsonOptions): Batch {
  const hasLongNumbers = options.bigIntegers !== 'number' && mayHaveBigInteger(block)
  return splitLines(block).map((line) => parseRecord(line, options, hasLongNumbers))
}

function parseRecord(text: string, options: JsonOptions, needsExactParse: boolean): unknown {
  if (text === '') return undefined
  try {
    return needsExactParse || text.length > jsonDepthMax
      ? parseJson(text, options)
      : JSON.parse(text)
  } catch (error) {
    if (text.trim() === '') return undefined
    const cause =
      error instanceof SyntaxError ? causes.find(([form]) => form.test(text)) : undefined
    return new BadRecord(cause ? `${reasonOf(error).slice(0, 300)}; ${cause[1]}` : error)
  }
}

const causes: readonly (readonly [RegExp, string])[] = [
  [/^\s*```/, 'the line is a Markdown code fence, which is not JSON'],
  [/^\s*(\/\/|\/\*|#)/, 'the line is a comment, which JSON does not have'],
  [/[:,[] ?(NaN|-?Infinity)[,\]}]/, 'JSON has no NaN or Infinity, so write null'],
  [/,\s*([\]}]|$)/, 'JSON has no comma after the last item'],
  [/^\s*\{'/, 'JSON has double quotes'],
  [/^\s*[[{]\s*$/, 'expected one value on each line, or array: true'],
]
