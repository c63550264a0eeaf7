/**
 * `history()` of a job or workflow.
 */
import { requireOneOf, requireOptions } from '../../../ports/arguments.ts'
import { checkOptionNames, optionNames } from '../../../ports/options/option-names.ts'
import type { JobCore } from '../core-contract.ts'
import { adminOf } from '../options.ts'
import type { HistoryOptions, HistoryPoint } from './contract.ts'
import { historyPeriods, readHistory } from './reader.ts'

const names = optionNames<HistoryOptions>({ period: true })

export async function historyOf(
  core: JobCore,
  options: HistoryOptions = {},
): Promise<HistoryPoint[]> {
  const { node, name } = core.options
  const subject = `history() of ${core.subject}`
  requireOptions(`options of ${subject}`, options)
  checkOptionNames(node, subject, options, names)
  const { period = 'hour' } = options
  requireOneOf(`period of ${subject}`, period, historyPeriods)
  const admin = adminOf(await core.open(), subject)
  await core.internals.recorder.flush()
  return readHistory(admin, name, period, node.runtime.clock.wallMs())
}
