/**
 * The `files` option of `logs()`, and its checks.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireList,
  requireObject,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { resolveEncoding } from '../../../core/runtime/reading/encoding.ts'

/** A pattern of log files, and how to read them. */
export interface LogSource {
  /** `*`, `?`, `[0-9]` and `{a,b}` match within one name. A path that ends with `/` means all files of that folder. */
  readonly path: string
  /**
   * The `process` of the lines, and their `service.name` in OTLP. Range: 1 to 255 characters.
   * @defaultValue the file's name without folder and extension; under `/var/log/pods`, the container's name
   */
  readonly service?: string | undefined
  /**
   * A name of the WHATWG Encoding Standard, such as `gbk` or `shift_jis`. A byte order mark overrides it.
   * @defaultValue the `encoding` of `logs()`
   */
  readonly encoding?: string | undefined
  /**
   * Matches the first line of each entry. Every other line continues the entry above it.
   * @defaultValue none: indented lines and stack traces continue an entry
   */
  readonly entryStart?: RegExp | undefined
  /**
   * A pattern for what rotation makes of these files, such as `old/*`. Like `path`, it is relative to the working directory.
   * @defaultValue none: rotated files are looked for in the same folder
   */
  readonly rotated?: string | undefined
}

const sourceNames = optionNames<LogSource>(
  { path: true, service: true, encoding: true, entryStart: true, rotated: true },
  { process: 'service', multiline: 'entryStart', charset: 'encoding', olddir: 'rotated' },
)

export function refuse(subject: string, value: unknown, expected: string): never {
  throw new InvalidArgumentError(`${subject} is ${shownValue(value)}; expected ${expected}`)
}

function requirePattern(subject: string, pattern: string): void {
  requireText(subject, pattern, 1_024)
  if (pattern.includes('**')) refuse(subject, pattern, 'one * for each level of folders')
}

function parseEncoding(subject: string, label: string | undefined): string | undefined {
  if (label === undefined) return undefined
  requireText(subject, label, 100)
  return resolveEncoding(subject, label)
}

/** @param of names the logs in messages. @param encoding the default. */
export function parseSources(
  node: HoldfastNode,
  of: string,
  files: readonly (string | LogSource)[],
  encoding: string | undefined,
): LogSource[] {
  if (!Array.isArray(files) || files.length > 0) requireList(`files ${of}`, files, 100)
  const fallback = parseEncoding(`encoding ${of}`, encoding)
  return files.map((file) => {
    const source = typeof file === 'object' && file !== null ? file : { path: file }
    requireObject(`a file ${of}`, source, ['path'])
    checkOptionNames(node, `a file ${of}`, source, sourceNames)
    const { path, service, entryStart, rotated } = source
    requirePattern(`a file ${of}`, path)
    if (rotated !== undefined) requirePattern(`rotated ${of}`, rotated)
    if (service !== undefined) requireText(`service ${of}`, service, 255)
    if (entryStart !== undefined && !(entryStart instanceof RegExp)) {
      refuse(`entryStart ${of}`, entryStart, 'a regular expression')
    }
    const own = parseEncoding(`encoding ${of}`, source.encoding)
    return { path, service, entryStart, rotated, encoding: own ?? fallback }
  })
}

/** The kubelet names a file after the number of restarts, and its folder after the container. */
const podFile = /(?:^|\/)[^/_]+_[^/_]+_[\da-f-]{32,36}\/([^/]+)\/\d+\.log$/

/** @returns `undefined` if the file's name says it. */
export const serviceOf = (source: LogSource | undefined, file: string): string | undefined =>
  source?.service ?? podFile.exec(file)?.[1]
