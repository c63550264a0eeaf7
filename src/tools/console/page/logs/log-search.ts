/**
 * The state of a log search: the query as it is typed, the pages that were loaded, and the live tail.
 */

import { useEffect, useState } from 'preact/hooks'
import type { FoundLogs } from '../../../../features/logs/find-command.ts'
import { levelOfField } from '../../../../features/logs/formats/levels.ts'
import { type Offer, type QueryState, sendCommand } from '../data/commands.ts'

export type Line = FoundLogs['lines'][number]
export type Query = Partial<
  Record<'text' | 'level' | 'levelMin' | 'process' | 'machine' | 'trace', string>
>

const filters = /(?<!\S)(level|levelMin|process|machine|trace):(\S+)/g
const fieldFilters = /(?<!\S)where:([^\s=]+)=(\S*)/g
/** Older pages push the newest lines off the page. */
const linesMax = 1_000

/** `timeout level:error process:order-1` */
export function parseQuery(typed: string): Query {
  const named = [...typed.matchAll(filters)].map(([, name = '', value]) => {
    // Loggers write ERROR or warning, and people copy that.
    const level = name.startsWith('level') ? levelOfField(value) : undefined
    return [name, level ?? value]
  })
  return { ...Object.fromEntries(named), text: typed.replace(filters, '').trim() }
}

/** The input of the command. Each `where:status=500` in the text becomes a filter. */
function toInput(typed: string): object {
  const { text = '', ...named } = parseQuery(typed)
  const fields = [...text.matchAll(fieldFilters)].map(([, path, value]) => [path, value])
  return { ...named, text: text.replace(fieldFilters, ''), where: Object.fromEntries(fields) }
}

export function formatQuery({ text, ...named }: Query): string {
  const parts = Object.entries(named).map(([name, value]) => value && `${name}:${value}`)
  return [text, ...parts].filter(Boolean).join(' ')
}

/** Without the time and the level at its start, which have columns of their own. */
export const messageOf = ({ text }: Line): string =>
  text.replace(/^\d{4}-\S+Z (?:(?:holdfast )?(?:info|warn|error): )?/, '')

/** Lines that differ only in numbers and ids have one pattern. */
export const patternOf = (line: Line): string =>
  messageOf(line)
    .slice(0, 200)
    .replace(/\w*\d[\w.,]*/g, '…')

/** Returns a pattern that matches at least ten lines and at least half of all lines. */
export function findRepeated(lines: readonly Line[]): readonly [string, number] | undefined {
  const counts = new Map<string, number>()
  for (const pattern of lines.map(patternOf)) counts.set(pattern, (counts.get(pattern) ?? 0) + 1)
  return [...counts].find(([, count]) => count >= Math.max(10, lines.length / 2))
}

export interface Request {
  readonly typed: string
  readonly isLive: boolean
  /** Adds the lines behind this one to those that are shown. */
  readonly after?: string | undefined
}

/**
 * Searches whenever `request` changes. During a live tail, or while the collector lags, it polls every second unless the user
 * has scrolled down.
 */
export function useLogs({ instance, name }: Offer, request: Request): QueryState<FoundLogs> {
  const [result, setResult] = useState<QueryState<FoundLogs>>({})
  useEffect(() => {
    const { typed, isLive, after } = request
    const shown = result.output?.lines ?? []
    // Lines are newest first. A request for older lines keeps those up to `after`, and appends the page to them. A new search
    // has no `after`, so it keeps none. The lines are taken once per request, so that a poll replaces its page.
    const newer = shown.slice(0, shown.findIndex(({ id }) => id === after) + 1)
    // It becomes false when a newer request replaces this one, which ends the polling and discards a late response.
    let isCurrent = true
    let isBehind = false
    async function load(): Promise<void> {
      const input = { ...toInput(typed), after }
      const next: QueryState<FoundLogs> = await sendCommand<FoundLogs>(instance, name, input, {
        timeoutMs: 30_000,
      }).then(
        (page) => ({ output: { ...page, lines: [...newer, ...page.lines].slice(-linesMax) } }),
        (error: Error) => ({ error: error.message }),
      )
      isBehind = (next.output?.lagMs ?? 0) > 0
      if (isCurrent) setResult(next)
    }
    void load().then(async () => {
      while ((isLive || isBehind) && isCurrent) {
        await new Promise((resolve) => setTimeout(resolve, 1_000))
        if (isCurrent && scrollY < 300 && !document.hidden) await load()
      }
    })
    return () => {
      isCurrent = false
    }
  }, [instance, name, request])
  return result
}
