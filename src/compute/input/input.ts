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
  /** So many bad records are skipped and counted; one more fails the job. 0 or more. Default 0. */
  readonly skipMax?: number
  /**
   * One task reads about so much of a file. Smaller: less is repeated after a death, and the engine has more to do.
   * 1 to 2^40. Default 16 MiB. It is raised to a 4_096th of the input.
   */
  readonly splitBytes?: number
}

export interface CsvOptions extends InputOptions {
  /** 1 to 10 characters. Default `,`. */
  readonly delimiter?: string
  /** May quoted fields hold line breaks? Then a file cannot be split, and is one task. Default `false`. */
  readonly multiline?: boolean
}

export interface ParquetOptions extends InputOptions {
  /** Only these are read. 1 to 1_000. Default: all. */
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

/** One JSON value a line, in UTF-8. A file whose name ends in `.gz` is unpacked, by one task. */
export function jsonLines(files: string, options: InputOptions = {}): Input {
  return keepUnknownOptions('jsonLines()', options, lineNames, inputOf('jsonLines', files, options))
}

/** Objects of strings, named by the first line of each file. Also `.gz`. Needs `npm install csv-parse`. */
export function csv(files: string, options: CsvOptions = {}): Input {
  const input = inputOf('csv', files, options)
  const { delimiter = ',', multiline = false } = options
  if (delimiter !== '\t') requireText('delimiter of csv()', delimiter, 10)
  requireBoolean('multiline of csv()', multiline)
  return keepUnknownOptions('csv()', options, csvNames, { ...input, delimiter, multiline })
}

/** One object a row; 64-bit integers are `bigint`. Plain or Snappy. Needs `npm install hyparquet`. */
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
