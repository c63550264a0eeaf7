/**
 * A search that takes many requests. It keeps what it has found, and can be stopped and continued.
 */
import { useEffect, useState } from 'preact/hooks'
import { addReports } from '../../work/search/report.ts'
import type { WorkPage } from '../../work/types.ts'
import { type Parameters, request, revision, toQueryString } from '../work/requests.ts'

export interface Search extends WorkPage {
  readonly phase: 'running' | 'stopped' | 'done'
  readonly error?: string | undefined
  stop(): void
  resume(): void
  restart(): void
}

interface State extends Omit<Search, 'stop' | 'resume' | 'restart'> {
  readonly key: string
  /** The search pauses when it has this many entries. */
  readonly wanted: number
  readonly answers: number
}

const pageSize = 50

/** It does not repeat by itself, so that an open page does not load the store. */
export function useSearch(parameters: Parameters): Search {
  const [round, setRound] = useState(0)
  const key = `${revision.value}/${round}/${toQueryString(parameters)}`
  const fresh: State = { key, phase: 'running', entries: [], wanted: pageSize, answers: 0 }
  const [saved, setState] = useState(fresh)
  const state = saved.key === key ? saved : fresh
  useEffect(() => {
    if (state.phase !== 'running') return
    let isCurrent = true
    const limit = Math.max(1, state.wanted - state.entries.length)
    request<WorkPage>('list', { ...parameters, after: state.next, limit }).then(
      (page) => isCurrent && setState(appendPage(state, page)),
      ({ message }) => isCurrent && setState({ ...state, phase: 'stopped', error: message }),
    )
    return () => {
      isCurrent = false
    }
  }, [key, state.phase, state.answers])
  const wanted = state.entries.length + pageSize
  return {
    ...state,
    stop: () => setState({ ...state, phase: 'stopped' }),
    resume: () => setState({ ...state, phase: 'running', wanted, error: undefined }),
    restart: () => setRound(round + 1),
  }
}

function appendPage(state: State, page: WorkPage): State {
  const entries = [...state.entries, ...page.entries]
  const { next } = page
  const phase = next === undefined ? 'done' : entries.length < state.wanted ? 'running' : 'stopped'
  return { ...state, ...addReports(state, page), entries, next, phase, answers: state.answers + 1 }
}
