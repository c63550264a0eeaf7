/**
 * Inputs of jobs: a glob pattern and a format. An input is plain data, because other processes read it.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireLength,
  requireList,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import { resolveEncoding } from '../../../core/runtime/reading/encoding.ts'
import type { CsvOptions, InputOptions, JsonLinesOptions, ParquetOptions } from './options.ts'

/** Files that every worker can read, and that do not change while the job runs. An absent option is detected. */
export interface Input extends CsvOptions, JsonLinesOptions, ParquetOptions {
  readonly format: 'jsonLines' | 'csv' | 'parquet'
  /** A file, a folder, or a pattern in which `*` stands for any characters but a slash. */
  readonly files: string
  readonly skipMax: number
  readonly splitBytes: number
}

const common = {
  skipMax: true,
  splitBytes: true,
  partitions: true,
  types: true,
  decimal: true,
  dateOrder: true,
  yearMin: true,
} as const
const jsonOptions = { ...common, encoding: true, bigIntegers: true, array: true } as const
const parquetOptions = { ...common, columns: true, bigIntegers: true } as const
const csvOptions = {
  ...common,
  delimiter: true,
  escape: true,
  multiline: true,
  encoding: true,
  headerLine: true,
  columns: true,
  header: true,
  missing: true,
  totalRow: true,
} as const

const formats = {
  jsonLines: { own: jsonOptions, names: optionNames<JsonLinesOptions>(jsonOptions) },
  parquet: { own: parquetOptions, names: optionNames<ParquetOptions>(parquetOptions) },
  csv: {
    own: csvOptions,
    names: optionNames<CsvOptions>(csvOptions, {
      separator: 'delimiter',
      escapeChar: 'escape',
      skipRows: 'headerLine',
      nullValues: 'missing',
    }),
  },
}

const columnTypes = ['string', 'number', 'integer', 'bigint', 'boolean', 'date']
const oneOf =
  (...choices: string[]) =>
  (subject: string, value: unknown) =>
    requireOneOf(subject, value, choices)

function requireNames(subject: string, value: string[]): void {
  requireList(subject, value, 1_000)
  for (const column of value) requireText(`a name in ${subject}`, column, 200)
}

/** The validators, in the order in which the options are stored. Each may return the normal form of its value. */
const checks: Record<string, (subject: string, value: never) => unknown> = {
  delimiter(subject, value: string) {
    if (value !== '\t' && value !== ' ') requireText(subject, value, 10)
    if (!/["\r\n]/.test(value)) return
    throw new InvalidArgumentError(
      `${subject} is ${shownValue(value)}; expected no quote and no line break`,
    )
  },
  multiline: requireBoolean,
  columns: requireNames,
  types(subject, value: Record<string, string>) {
    requireOptions(subject, value)
    requireList(`list of ${subject}`, Object.keys(value), 1_000)
    for (const [column, type] of Object.entries(value)) {
      requireText(`a name in ${subject}`, column, 200)
      requireOneOf(`"${column}" in ${subject}`, type, columnTypes)
    }
  },
  missing(subject, value: string[]) {
    requireList(subject, value, 100)
    for (const text of value) requireLength(`a text in ${subject}`, text, 200)
  },
  encoding(subject, value: string) {
    requireText(subject, value, 40)
    return resolveEncoding(subject, value)
  },
  headerLine: (subject, value: number) => requireInteger(subject, value, 1, 1_000),
  decimal: oneOf('.', ','),
  dateOrder: oneOf('dmy', 'mdy'),
  totalRow: oneOf('skip', 'keep'),
  bigIntegers: oneOf('bigint', 'string', 'number'),
  array: requireBoolean,
  partitions: requireBoolean,
  header: requireNames,
  yearMin: (subject, value: number) => requireInteger(subject, value, 1_000, 9_900),
  escape: oneOf('\\', '"'),
}

/**
 * An input of JSON Lines files, JSON arrays or pretty-printed objects. Compression (gzip, zstd) is detected.
 *
 * @example
 * const input = jsonLines('events/*.jsonl.gz', { bigIntegers: 'string' })
 */
export function jsonLines(files: string, options: JsonLinesOptions = {}): Input {
  return createInput('jsonLines', files, options)
}

/**
 * An input of CSV files with a header. Compression, separator and title rows are detected. Cells are strings,
 * except in the columns of `types`.
 *
 * @example
 * const input = csv('exports/*.csv', { types: { quantity: 'integer', price: 'number', day: 'date' } })
 */
export function csv(files: string, options: CsvOptions = {}): Input {
  return createInput('csv', files, options)
}

/**
 * An input of Parquet files. 64-bit integers are `bigint`. Needs the package `hyparquet`, and `hyparquet-compressors` for
 * gzip, Brotli and LZ4.
 *
 * @example
 * const input = parquet('warehouse/sales', { columns: ['sku', 'cents'] })
 */
export function parquet(files: string, options: ParquetOptions = {}): Input {
  return createInput('parquet', files, options)
}

function createInput(format: Input['format'], files: string, options: InputOptions): Input {
  const input = normalizeInput(format, files, options)
  requireKnownOptions(`${format}()`, options, formats[format].names)
  return input
}

function normalizeInput(format: Input['format'], files: string, options: InputOptions): Input {
  requireText(`files of ${format}()`, files, 1_000)
  requireOptions(`options of ${format}()`, options)
  if (files.includes('**')) {
    throw new InvalidArgumentError(
      `files of ${format}() is ${shownValue(files)}; expected a folder, or one * for each level of folders`,
    )
  }
  if ('schema' in options) {
    throw new InvalidArgumentError(
      `${format}() got a schema; expected it in the options of mapReduce() or training(), where every worker has it`,
    )
  }
  const { skipMax = 0, splitBytes = 2 ** 24 } = options
  requireInteger(`skipMax of ${format}()`, skipMax, 0, Number.MAX_SAFE_INTEGER)
  requireInteger(`splitBytes of ${format}()`, splitBytes, 1, 2 ** 40)
  const { own } = formats[format]
  const chosen: Record<string, unknown> = {}
  for (const [name, check] of Object.entries(checks)) {
    const option: unknown = options[name as keyof InputOptions]
    const value = option === undefined && name === 'multiline' ? false : option
    if (name in own && value !== undefined)
      chosen[name] = check(`${name} of ${format}()`, value as never) ?? value
  }
  return { format, files, skipMax, splitBytes, ...chosen }
}

/** @returns the input in its normal form. @throws {InvalidArgumentError} */
export function validateInput(input: Input): Input {
  if (Object.hasOwn(formats, input?.format)) return normalizeInput(input.format, input.files, input)
  throw new InvalidArgumentError(
    `input is ${shownValue(input)}; expected what jsonLines(), csv() or parquet() returns`,
  )
}

/** An input in the record of a job. */
export interface StoredInput {
  /** The input without what is detected. It is compared when a job's id is reused. */
  readonly input: Input
  /** Absent if 0.2 began the job. */
  readonly reading?: { readonly detectsDelimiter: boolean }
}

export function toStoredInput(input: Input): StoredInput {
  if (input.format !== 'csv' || input.delimiter !== undefined)
    return { input, reading: { detectsDelimiter: false } }
  return { input: validateInput({ ...input, delimiter: ',' }), reading: { detectsDelimiter: true } }
}
