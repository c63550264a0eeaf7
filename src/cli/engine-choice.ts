/**
 * The engine of a command that opens a node: `--file` or `--engine`.
 */
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { sqlite } from '../drivers/sqlite/index.ts'
import { InvalidArgumentError } from '../errors.ts'
import type { HoldfastOptions } from '../node/index.ts'
import { shownValue } from '../ports/arguments.ts'

export interface EngineChoice {
  readonly file: string | undefined
  readonly engine: string | undefined
}

export async function engineOf({
  file,
  engine,
}: EngineChoice): Promise<Pick<HoldfastOptions, 'otherwise'>> {
  if (engine === undefined) return file === undefined ? {} : { otherwise: sqlite(file) }
  if (file !== undefined) {
    throw new InvalidArgumentError('--file and --engine were given; expected one of them')
  }
  const { otherwise } = await import(pathToFileURL(resolve(engine)).href)
  if (typeof otherwise?.open === 'function') return { otherwise }
  throw new InvalidArgumentError(
    `"otherwise" of ${shownValue(engine)} is ${shownValue(otherwise)}; expected a driver`,
  )
}
