/**
 * The scan of a task's input: reads its records, checks them against the schema, and hands them to a sink. Bad records are counted
 * with their line, until there are more than may be skipped.
 */
import type { FileSource } from '../../../core/ports/data/object-store.ts'
import type { Disk } from '../../../core/runtime/disk.ts'
import { parseMaybeAsync, type Schema } from '../../../core/values/schema.ts'
import { Ambiguity, BadRecord, type Batch, isRecord } from './bad-record.ts'
import { findMisspelling, trackReads } from './column-names.ts'
import { readCsv } from './csv/records.ts'
import { badRecordsMax, type SplitCounts } from './input-counts.ts'
import { LoneArray, readJson } from './json/records.ts'
import type { FileRange, TaskInput } from './pages.ts'
import { readParquet } from './parquet/records.ts'
import type { Row } from './row-builder.ts'
import { readAhead } from './sources.ts'
import { createReader, type ReadAt, type Split, withLegacyOptions } from './splits.ts'
import { openText } from './text-file.ts'
import { createFieldConverter } from './types/column-types.ts'

export interface ScanContext {
  readonly disk: Disk
  readonly source: FileSource
  readonly schema: Schema<unknown> | undefined
  /** The rows of a query, to read instead of the split's file. */
  readonly batches?: AsyncIterable<Batch>
  /** Reads a stored page of the job's input. */
  readPage(page: number): Promise<readonly FileRange[]>
  /** Yields to the event loop if it has been blocked for long, and then rejects if the task was cancelled. */
  pause(): Promise<void> | undefined
}

export interface Sink<Converted> {
  /** Replaces the records of a batch before they are converted. */
  readonly prepare?: ((batch: Batch) => Promise<Batch>) | undefined
  /** Calls the user's code and stores nothing. An exception makes the record a bad record. */
  convert(record: unknown): Converted
  /**
   * An exception fails the task.
   * @param line counted from the start of the split.
   */
  add(converted: Converted, line: number, file: string): Promise<void> | undefined
}

export async function scan<Converted>(
  context: ScanContext,
  task: TaskInput,
  sink: Sink<Converted>,
): Promise<SplitCounts> {
  const ranges = 'page' in task ? await context.readPage(task.page) : [task]
  const counts: SplitCounts = {
    lines: 0,
    records: 0,
    skipped: 0,
    badRecords: [],
    ...('page' in task && { start: ranges[0]?.start ?? 0 }),
  }
  const files = ranges.map(({ file }) => file)
  const sourceOf = ranges.length > 1 ? readAhead(context.source, files) : () => context.source
  for (const [index, range] of ranges.entries()) {
    const split = { ...range, input: task.input }
    const read = createReader(sourceOf(index), split.file)
    const batches = context.batches ?? readBatches(context.disk, read, withLegacyOptions(split))
    counts.lines = 0
    const finalCounts = await scanSplit(context, split, batches, sink, counts)
    if (finalCounts) return finalCounts
  }
  return counts
}

/** Adds to `counts`. @returns the counts of the task, if a bad record has ended it. */
async function scanSplit<Converted>(
  context: ScanContext,
  split: Split,
  batches: AsyncIterable<Batch>,
  sink: Sink<Converted>,
  counts: SplitCounts,
): Promise<SplitCounts | undefined> {
  const { schema, pause } = context
  const { prepare, convert, add } = sink
  const { skipMax, format, types } = split.input
  const { path } = split.file
  // The first record of a CSV file is watched for reads of misspelled columns, unless a schema checks the names.
  let checksNames = format === 'csv' && split.start === 0 && !schema && !prepare
  let finalCounts: SplitCounts | undefined
  /** Where `consume` goes on in the current batch. */
  let index = 0
  function countBadRecord(bad: BadRecord): void {
    const isUntyped = format === 'csv' && types === undefined && /\bNaN\b/.test(bad.reason)
    const located = {
      ...bad,
      reason: bad.reason + (isUntyped ? typesHint : ''),
      line: counts.lines,
      file: path,
    }
    counts.skipped += 1
    if (counts.skipped <= badRecordsMax) counts.badRecords.push(located)
    if (counts.skipped > skipMax) finalCounts = counts
    // An ambiguity must never be skipped, so it counts as more than any `skipMax`.
    if (bad instanceof Ambiguity)
      finalCounts = { ...counts, skipped: 2 ** 60, badRecords: [located], ambiguity: located }
  }

  /** Converts through a proxy that records which columns the user's function reads. */
  function convertFirst(record: object): Converted | BadRecord {
    checksNames = false
    const { proxy, names } = trackReads(record)
    const converted = tryConvert(convert, proxy)
    // A function may refuse the proxy itself, as `structuredClone` does.
    const isRefused = converted instanceof BadRecord
    return findMisspelling(record, names) ?? (isRefused ? tryConvert(convert, record) : converted)
  }

  /**
   * Takes entries from `index` on. It is not async, because V8 optimises plain loops better.
   * @returns a promise if it must wait, after which the caller calls it again with the same batch.
   */
  function consume(batch: Batch): Promise<void> | undefined {
    for (let at = index; at < batch.length; at++) {
      const pausing = pause()
      if (pausing) {
        index = at
        return pausing
      }
      const entry = batch[at]
      counts.lines += 1
      if (entry === undefined) continue
      let converted: Converted | BadRecord
      if (entry instanceof BadRecord) converted = entry
      else converted = checksNames ? convertFirst(entry as object) : tryConvert(convert, entry)
      if (converted instanceof BadRecord) {
        countBadRecord(converted)
        if (finalCounts) return undefined
        continue
      }
      counts.records += 1
      const adding = add(converted, counts.lines, path)
      if (adding) {
        index = at + 1
        return adding
      }
    }
    return undefined
  }

  const complete = createBatchCompleter(split)
  for await (const read of batches) {
    const parsed =
      read[0] instanceof LoneArray ? await resolveLoneArray(read[0], schema, sink, split) : read
    complete?.(parsed)
    const valid = schema ? await validateBatch(schema, parsed, pause) : parsed
    const batch = prepare ? await prepare(valid) : valid
    index = 0
    for (let waiting = pause() ?? consume(batch); waiting; waiting = consume(batch)) await waiting
    if (finalCounts) return finalCounts
  }
  return undefined
}

const typesHint =
  '. CSV cells are text: the option types reads decimal commas, thousands separators and missing values'

async function* readBatches(disk: Disk, read: ReadAt, split: Split): AsyncGenerator<Batch> {
  if (split.input.format === 'parquet') return yield* readParquet(read, split)
  const file = await openText(disk, read, split)
  if (file) yield* (split.input.format === 'csv' ? readCsv : readJson)(file, split)
}

function isRow(entry: unknown): entry is Row {
  if (typeof entry !== 'object' || entry === null) return false
  return isRecord(entry) && !Array.isArray(entry)
}

/** Adds the columns of the file's folders, and converts the typed columns that the reader has not. */
function createBatchCompleter({
  input,
  partition = {},
}: Split): ((batch: Batch) => void) | undefined {
  const added = Object.entries(partition)
  const types = Object.entries(input.types ?? {}).filter(
    ([name]) => input.format !== 'csv' || Object.hasOwn(partition, name),
  )
  if (added.length === 0 && types.length === 0) return undefined
  const convert =
    types.length > 0 ? createFieldConverter(Object.fromEntries(types), input) : undefined
  return (batch) => {
    for (const [name, value] of added) {
      for (const entry of batch) {
        if (isRow(entry) && !Object.hasOwn(entry, name)) entry[name] = value
      }
    }
    convert?.(batch)
  }
}

/**
 * A JSON file of one line with one array is either a list of records or, as in JSON Lines, a single record. It is a
 * single record only if the schema accepts the array, or if the user's function uses it as an array.
 */
async function resolveLoneArray(
  { elements }: LoneArray,
  schema: ScanContext['schema'],
  { prepare, convert }: Sink<unknown>,
  { input }: Split,
): Promise<Batch> {
  const asOneRecord = [elements]
  if (input.types) return elements
  if (schema) {
    const [validated] = await validateBatch(schema, [elements], () => undefined)
    return isRecord(validated) ? asOneRecord : elements
  }
  if (prepare) return asOneRecord // another thread cannot be watched
  const { proxy, names } = trackReads(structuredClone(elements))
  tryConvert(convert, proxy)
  const isArrayMember = (name: string | symbol): boolean =>
    name in elements || typeof name === 'symbol' || /^\d|^toJSON$/.test(name)
  const readsElements = names.has('length') || names.has('0')
  return readsElements && [...names].every(isArrayMember) ? asOneRecord : elements
}

async function validateBatch(
  schema: Schema<unknown>,
  batch: Batch,
  pause: ScanContext['pause'],
): Promise<Batch> {
  for (let index = 0; index < batch.length; index++) {
    if (!isRecord(batch[index])) continue
    const pausing = pause()
    if (pausing) await pausing
    try {
      const parsed = parseMaybeAsync(schema, batch[index], 'the record')
      batch[index] = parsed instanceof Promise ? await parsed : parsed
    } catch (error) {
      batch[index] = new BadRecord(error)
    }
  }
  return batch
}

function tryConvert<Converted>(
  convert: Sink<Converted>['convert'],
  record: unknown,
): Converted | BadRecord {
  try {
    return convert(record)
  } catch (error) {
    return new BadRecord(error, 'invalid-argument')
  }
}
