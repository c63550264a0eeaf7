/**
 * `history()` of a job or workflow.
 */
import { requireOneOf, requireOptions } from '../../../ports/arguments.ts'
import { checkOptionNames, optionNames } from '../../../ports/options/option-names.ts'
import type { JobClient } from '../internal-types.ts'
import { requireAdmin } from '../options.ts'
import { historyPeriods, readHistory } from './reader.ts'
import type { HistoryOptions, HistoryPoint } from './types.ts'

const names = optionNames<HistoryOptions>({ period: true })

export async function queryHistory(
  core: JobClient,
  options: HistoryOptions = {},
): Promise<HistoryPoint[]> {
  const { node, name } = core.options
  const subject = `history() of ${core.subject}`
  requireOptions(`options of ${subject}`, options)
  checkOptionNames(node, subject, options, names)
  const { period = 'hour' } = options
  requireOneOf(`period of ${subject}`, period, historyPeriods)
  const admin = requireAdmin(await core.open(), subject)
  await core.internals.recorder.flush()
  return readHistory(admin, name, period, node.runtime.clock.wallMs())
}
