/** The summary over all seeds, in one line and in a verdict. */
import type { SeedReport } from './seed-worker.ts'

/** Totals over any number of seeds. */
export interface Sums {
  seeds: number
  counted: number
  events: number
  virtualMs: number
  readonly notCounted: Record<string, number>
  readonly undecided: Record<string, number>
  readonly reached: Record<string, number>
  readonly struck: Record<string, number>
  /** Absent in ledgers of earlier releases. */
  errors?: Record<string, number>
}

const errorsMax = 20

export function emptySums(): Sums {
  const numbers = { seeds: 0, counted: 0, events: 0, virtualMs: 0 }
  return { ...numbers, notCounted: {}, undecided: {}, reached: {}, struck: {} }
}

export function addSums(sums: Sums, more: Readonly<Sums>): void {
  sums.seeds += more.seeds
  sums.counted += more.counted
  sums.events += more.events
  sums.virtualMs += more.virtualMs
  for (const name of ['notCounted', 'undecided', 'reached', 'struck'] as const) {
    for (const [key, count] of Object.entries(more[name])) {
      sums[name][key] = (sums[name][key] ?? 0) + count
    }
  }
  for (const [error, count] of Object.entries(more.errors ?? {})) {
    sums.errors ??= {}
    if (error in sums.errors || Object.keys(sums.errors).length < errorsMax)
      sums.errors[error] = (sums.errors[error] ?? 0) + count
  }
}

export function sumsOf(report: SeedReport): Sums {
  const { seeds, seedsThatCount: counted, events, virtualMs } = report
  const { notCounted, undecided, reached, struck, errors = {} } = report
  return { seeds, counted, events, virtualMs, notCounted, undecided, reached, struck, errors }
}

export interface Summary {
  readonly sums: Readonly<Sums>
  add(report: SeedReport): void
  formatProgress(): string
  /** @returns the exit code: 1 if no seed counted, otherwise 0. */
  printVerdict(output: { write(text: string): unknown }): number
}

export function createSummary(): Summary {
  const startMs = Date.now()
  const sums = emptySums()
  const formatCounts = (counts: Readonly<Record<string, number>>): string =>
    Object.entries(counts)
      .map(([name, count]) => `\n  ${count}  ${name}`)
      .join('')

  return {
    sums,
    add: (report) => addSums(sums, sumsOf(report)),
    formatProgress() {
      const { seeds, counted, events, virtualMs } = sums
      const seconds = Math.max(0.001, (Date.now() - startMs) / 1_000)
      const rate = (seeds / seconds).toFixed(1)
      return (
        `${seeds} seeds (${counted} count), ${events} events, ${rate} seeds/s, ` +
        `${formatDuration(virtualMs / seconds)} simulated per second`
      )
    },
    printVerdict(output) {
      const { struck, notCounted, undecided, counted, errors = {} } = sums
      const hasEntries = (counts: object): boolean => Object.keys(counts).length > 0
      if (hasEntries(struck)) output.write(`faults that hit:${formatCounts(struck)}\n`)
      if (hasEntries(errors))
        output.write(`errors that nodes caught, by seeds:${formatCounts(errors)}\n`)
      if (hasEntries(notCounted))
        output.write(`seeds that do not count:${formatCounts(notCounted)}\n`)
      if (hasEntries(undecided)) output.write(`UNDECIDED by a checker:${formatCounts(undecided)}\n`)
      output.write(counted > 0 ? 'ok\n' : 'FAILED  no seed did anything worth counting\n')
      return counted > 0 ? 0 : 1
    },
  }
}

export function formatDuration(milliseconds: number): string {
  const seconds = milliseconds / 1_000
  if (seconds < 120) return `${seconds.toFixed(1)} s`
  return seconds < 7_200 ? `${(seconds / 60).toFixed(1)} min` : `${(seconds / 3_600).toFixed(1)} h`
}
