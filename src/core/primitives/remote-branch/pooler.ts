/**
 * Statements that wait for the rows of a prepared branch can take every server connection of a pooler, and its commit then
 * gets none. No pool size prevents that.
 */

import { ConfigurationError } from '../../errors/errors.ts'
import type { BranchStore } from '../../ports/database-store.ts'

/** @throws {ConfigurationError} */
export async function requireNoPooler(
  subject: string,
  store: Pick<BranchStore<unknown>, 'isBehindPooler'>,
): Promise<void> {
  if (!(await store.isBehindPooler?.())) return
  throw new ConfigurationError(
    `${subject} prepares transactions behind a pooler, where statements that wait for their rows can block the commit; give postgres() the option \`direct\`, with a URL that bypasses the pooler`,
  )
}
