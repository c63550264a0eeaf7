/**
 * Time series, which are polled while a chart shows them.
 */
import { computed, type ReadonlySignal, type Signal, signal } from '@preact/signals'
import { useEffect, useState } from 'preact/hooks'
import { apiUrl, connection, view } from './view.ts'

export interface Histories {
  readonly stepMs: number
  /** The time of the last point. */
  readonly nowMs: number
  /** 60 points each; `null` where there was nothing to measure. */
  readonly series: Readonly<Record<string, readonly (number | null)[]>>
}

export const ranges = [
  { text: 'Last 5 min', stepMs: 5_000 },
  { text: 'Last 30 min', stepMs: 30_000 },
  { text: 'Last 3 h', stepMs: 180_000 },
  { text: 'Last 24 h', stepMs: 1_440_000 },
] as const

/** The resolution that the user has selected, if any. */
export const chosenStepMs: Signal<number | undefined> = signal(undefined)
/** A system that has just begun would fill only the right edge of 30 minutes. */
export const stepMs: ReadonlySignal<number> = computed(() => {
  const { nowMs = 0, sinceMs = 0 } = view.value ?? {}
  return chosenStepMs.value ?? (nowMs - sinceMs > 15 * 60_000 ? 30_000 : 5_000)
})

const refreshMs = 2_000
const empty: Histories = { stepMs: 5_000, nowMs: 0, series: {} }

export function useHistories(names: readonly string[]): Histories {
  const [histories, setHistories] = useState(empty)
  const query = new URLSearchParams([
    ['step', String(stepMs.value)],
    ...names.map((name) => ['of', name]),
  ]).toString()
  useEffect(() => {
    let isCurrent = true
    const read = async (): Promise<void> => {
      if (connection.value !== 'live') return
      const response = await fetch(apiUrl('histories', query)).catch(() => undefined)
      if (isCurrent && response?.ok) setHistories((await response.json()) as Histories)
    }
    void read()
    const timer = setInterval(() => void read(), refreshMs)
    return () => {
      isCurrent = false
      clearInterval(timer)
    }
  }, [query])
  return histories
}
