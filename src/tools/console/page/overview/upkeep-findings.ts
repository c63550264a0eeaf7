/**
 * Findings about work that no request depends on at once, and whose failure nobody would notice: backups and workloads.
 */
import type { WorkloadsSection } from '../../../../features/workloads/workload/status.ts'
import { latestBySection, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { formatDuration } from '../parts/quantity.tsx'
import { describeFailures, isLogOverdue, selectBackups } from '../settings/backup-list.ts'
import type { Finding } from './finding.ts'

export function upkeepFindings(view: ConsoleView): Finding[] {
  return [...checkBackups(view), ...checkWorkloads(view)]
}

function checkBackups(view: ConsoleView): Finding[] {
  return selectBackups(view).flatMap((backup): Finding[] => {
    const { name, untilMs } = backup
    const finding = (state: string, why: string): Finding[] => [
      {
        tone: 'bad',
        hurt: ['1', 'backup'],
        title: `The backup ${name} ${state}`,
        why,
        at: ['settings'],
      },
    ]
    const [failure] = describeFailures(backup)
    if (failure !== undefined) return finding('fails', failure)
    // The first base backup may take long.
    if (!untilMs || !isLogOverdue(backup, view.nowMs)) return []
    const age = formatDuration(view.nowMs - untilMs)
    return finding('is overdue', `Its log was last archived ${age} ago.`)
  })
}

function checkWorkloads(view: ConsoleView): Finding[] {
  const [report] = latestBySection(readSections<WorkloadsSection>(view, 'workloads'))
  return (report?.part.workloads ?? []).flatMap((workload): Finding[] => {
    const { name, ready, wanted, stalled, copies } = workload
    const finding = (tone: Finding['tone'], title: string, why: string): Finding[] => [
      { tone, hurt: [`${ready} of ${wanted}`, 'ready'], title, why, at: ['compute'] },
    ]
    const quarantined = copies.find(({ state }) => state === 'quarantined')
    if (quarantined !== undefined) {
      const why = `${quarantined.id} ended again and again, last with “${quarantined.lastExit}”.`
      return finding('bad', `A copy of ${name} is quarantined`, why)
    }
    return stalled ? finding('warn', `The update of ${name} has stalled`, stalled) : []
  })
}
