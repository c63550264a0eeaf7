/**
 * The options of inputs. All of them are plain data, because other processes read them.
 */

/** `integer` is a number without a fraction, within ±2^53. `date` is a `Date`; a time without an offset is UTC. */
export type ColumnType = 'string' | 'number' | 'integer' | 'bigint' | 'boolean' | 'date'

export interface InputOptions {
  /**
   * How many bad records are skipped and counted. One more fails the job. Range: 0 or more.
   * @defaultValue 0
   */
  readonly skipMax?: number
  /**
   * The most bytes that one task reads, of one large file or several small ones. It is raised to at least 1/4,096 of the
   * input. Smaller splits repeat less work after a crash and cost the engine more. Range: 1 to 2^40.
   * @defaultValue 16 MiB
   */
  readonly splitBytes?: number
  /**
   * Converts the named columns. A missing value becomes `null`, and a value of another type makes a bad record.
   * Range: 1 to 1_000 columns.
   */
  readonly types?: Readonly<Record<string, ColumnType>>
  /**
   * Adds a column to each record for each folder in its path that is named like `year=2026`.
   * @defaultValue `true`
   */
  readonly partitions?: boolean
  /**
   * The decimal separator of the numbers in `types`. The other character separates thousands.
   * @defaultValue in CSV detected for each column, otherwise `'.'`
   */
  readonly decimal?: '.' | ','
  /**
   * Whether the day or the month comes first in a date such as `01/02/2026`.
   * @defaultValue in CSV detected for each column
   */
  readonly dateOrder?: 'dmy' | 'mdy'
  /**
   * The earliest year that a two-digit year at the end of a date can mean. With 1950, `31.01.50` is in 1950 and `31.01.49`
   * in 2049. Range: 1_000 to 9_900.
   * @defaultValue such a date fails the job
   */
  readonly yearMin?: number
}

export interface JsonLinesOptions extends InputOptions {
  /**
   * The character encoding, by a name of the WHATWG Encoding Standard such as `gbk` or `windows-1252`. A byte order mark
   * overrides it. Unless it is set, `skipMax` skips no line with invalid bytes.
   * @defaultValue `'utf-8'`
   */
  readonly encoding?: string
  /**
   * What an integer past 2^53 becomes. `number` rounds it, so two ids can become one.
   * @defaultValue `'bigint'`
   */
  readonly bigIntegers?: 'bigint' | 'string' | 'number'
  /**
   * `true`: the file is a JSON array, and its elements are the records. `false`: each line is a record.
   * @defaultValue detected
   */
  readonly array?: boolean
}

export interface CsvOptions extends InputOptions, Pick<JsonLinesOptions, 'encoding'> {
  /**
   * The field separator. Range: 1 to 10 characters.
   * @defaultValue comma, semicolon, tab or `|`, detected for each file
   */
  readonly delimiter?: string
  /**
   * Set it to a backslash for files of Spark and MySQL. In a quoted field, it then escapes a quote, a line break or itself.
   * @defaultValue a quote in a quoted field is doubled
   */
  readonly escape?: '\\' | '"'
  /**
   * Reads each file as one task. Line breaks in quoted fields need it only if a field is longer than 256 KiB.
   * @defaultValue `false`
   */
  readonly multiline?: boolean
  /**
   * The line that holds the column names, counted from 1. The lines above it are ignored. Range: 1 to 1_000.
   * @defaultValue detected; the job fails if that is unclear
   */
  readonly headerLine?: number
  /**
   * The columns to keep. A file that lacks one fails the job. Range: 1 to 1_000 names.
   * @defaultValue all columns
   */
  readonly columns?: readonly string[]
  /**
   * The column names of a file that has no header. With `headerLine`, they replace the names in that line. Range: 1 to
   * 1_000 names.
   */
  readonly header?: readonly string[]
  /**
   * Cells that become `null`, in any column. Range: 1 to 100 texts.
   * @defaultValue only in `types`: an empty cell, and `NA`, `N/A`, `NULL`, `NaN` and the like unless the type is `string`
   */
  readonly missing?: readonly string[]
  /**
   * What to do with rows that are labelled like `Total` or `Subtotal`.
   * @defaultValue skipped if it is evidently a total; the job fails if that is unclear
   */
  readonly totalRow?: 'skip' | 'keep'
}

export interface ParquetOptions extends InputOptions, Pick<JsonLinesOptions, 'bigIntegers'> {
  /**
   * The columns to read. A file that lacks one fails the job. Range: 1 to 1_000 names.
   * @defaultValue all columns
   */
  readonly columns?: readonly string[]
}
