/**
 * The data folder of `holdfast up` and `holdfast demo`.
 */
import { accessSync, constants, mkdirSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { ConfigurationError } from '../../errors.ts'

/** Makes the folder, or a temporary one. @throws {ConfigurationError} it cannot be made or written. */
export function dataFolderOf(asked: string | undefined): string {
  try {
    if (asked === undefined) return mkdtempSync(join(tmpdir(), 'holdfast-'))
    const folder = resolve(asked)
    mkdirSync(folder, { recursive: true })
    accessSync(folder, constants.W_OK | constants.X_OK)
    return folder
  } catch (cause) {
    const subject = asked === undefined ? `the folder ${tmpdir()}` : `--data ${resolve(asked)}`
    throw new ConfigurationError(
      `${subject} cannot be used: ${(cause as Error).message}; choose a writable folder with --data`,
      { cause },
    )
  }
}
