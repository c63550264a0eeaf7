/**
 * Statements that wait for the rows of a prepared branch can take every server connection of a pooler, and its commit then
 * gets none. No pool size prevents that.
 */

import { type MisuseContext, reportMisuse } from '../../options/misuse.ts'
import type { BranchStore } from '../../ports/database-store.ts'

/** @throws {InvalidArgumentError} the store is behind a pooler, and the node is strict. */
export async function reportPooler(
  context: MisuseContext,
  subject: string,
  store: Pick<BranchStore<unknown>, 'isBehindPooler'>,
): Promise<void> {
  if (!(await store.isBehindPooler?.())) return
  reportMisuse(context, {
    event: 'branchBehindPooler',
    key: subject,
    message: `${subject} prepares transactions behind a pooler, where statements that wait for their rows can block the commit; give postgres() the option \`direct\`, with a URL that bypasses the pooler`,
    fields: { subject },
  })
}
