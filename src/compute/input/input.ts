/**
 * Inputs of jobs: a glob pattern and a format. An input is plain data, because other processes read it.
 */

import { InvalidArgumentError } from '../../errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireList,
  requireOptions,
  requireText,
  shownValue,
} from '../../ports/arguments.ts'
import { keepUnknownOptions } from '../../ports/options/kept-options.ts'
import { optionNames } from '../../ports/options/option-names.ts'

export interface InputOptions {
  /**
   * How many bad records are skipped and counted. One more fails the job. Range: 0 or more.
   * @defaultValue 0
   */
  readonly skipMax?: number
  /**
   * The bytes that one task reads, raised to at least 1/4,096 of the input. Smaller splits repeat less work after a crash
   * and cost the engine more. Range: 1 to 2^40.
   * @defaultValue 16 MiB
   */
  readonly splitBytes?: number
}

export interface CsvOptions extends InputOptions {
  /**
   * The CSV field separator. It is not detected. Range: 1 to 10 characters.
   * @defaultValue `','`
   */
  readonly delimiter?: string
  /**
   * Allows line breaks in quoted CSV fields. Each file is then one task.
   * @defaultValue `false`
   */
  readonly multiline?: boolean
}

export interface ParquetOptions extends InputOptions {
  /**
   * The Parquet columns to read. Range: 1 to 1_000 names.
   * @defaultValue all columns
   */
  readonly columns?: readonly string[]
}

/** Files that every worker can read, and that do not change while the job runs. */
export interface Input extends CsvOptions, ParquetOptions {
  readonly format: 'jsonLines' | 'csv' | 'parquet'
  /** `*` stands for any characters but a slash. */
  readonly files: string
  readonly skipMax: number
  readonly splitBytes: number
}

const csvNames = optionNames<CsvOptions>(
  { skipMax: true, splitBytes: true, delimiter: true, multiline: true },
  { separator: 'delimiter' },
)

const parquetNames = optionNames<ParquetOptions>({ skipMax: true, splitBytes: true, columns: true })

const lineNames = optionNames<InputOptions>({ skipMax: true, splitBytes: true })

/** An input of JSON Lines files in UTF-8. A `.gz` file is decompressed and read by one task. */
export function jsonLines(files: string, options: InputOptions = {}): Input {
  return keepUnknownOptions('jsonLines()', options, lineNames, inputOf('jsonLines', files, options))
}

/**
 * An input of CSV files with a header line, plain or `.gz`. Each row is an object of strings. Needs the package
 * `csv-parse`.
 */
export function csv(files: string, options: CsvOptions = {}): Input {
  const input = inputOf('csv', files, options)
  const { delimiter = ',', multiline = false } = options
  if (delimiter !== '\t') requireText('delimiter of csv()', delimiter, 10)
  requireBoolean('multiline of csv()', multiline)
  return keepUnknownOptions('csv()', options, csvNames, { ...input, delimiter, multiline })
}

/** An input of Parquet files, uncompressed or Snappy. 64-bit integers are `bigint`. Needs the package `hyparquet`. */
export function parquet(files: string, options: ParquetOptions = {}): Input {
  const input = inputOf('parquet', files, options)
  const { columns } = options
  if (columns === undefined) return keepUnknownOptions('parquet()', options, parquetNames, input)
  requireList('columns of parquet()', columns, 1_000)
  for (const column of columns) requireText('a column of parquet()', column, 200)
  return keepUnknownOptions('parquet()', options, parquetNames, { ...input, columns })
}

function inputOf(format: Input['format'], files: string, options: InputOptions): Input {
  requireText(`files of ${format}()`, files, 1_000)
  requireOptions(`options of ${format}()`, options)
  if (files.includes('**')) {
    throw new InvalidArgumentError(
      `files of ${format}() is ${shownValue(files)}; expected one * for each level of folders`,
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
  return { format, files, skipMax, splitBytes }
}

/** @returns the input in its normal form. @throws {InvalidArgumentError} */
export function checkedInput(input: Input): Input {
  const formats = { jsonLines, csv, parquet }
  if (Object.hasOwn(formats, input?.format)) return formats[input.format](input.files, input)
  throw new InvalidArgumentError(
    `input is ${shownValue(input)}; expected what jsonLines(), csv() or parquet() returns`,
  )
}
