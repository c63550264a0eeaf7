/**
 * The profile panel of a process: records on request, says what weighs most, draws the flame graph, and saves a pprof file.
 */
import type { JSX } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import type { CallTree, ProfileKind } from '../../../../core/observability/profiling/call-tree.ts'
import { pprofOf } from '../../../../core/observability/profiling/pprof.ts'
import { type QueryState, sendCommand } from '../data/commands.ts'
import { EmptyState } from '../parts/panel.tsx'
import { byteParts, formatTime, timeParts } from '../parts/quantity.tsx'
import { Pick } from '../parts/rows.tsx'
import { FlameGraph } from './flame-graph.tsx'
import { findHotSpot } from './hot-spot.ts'

const kinds = {
  cpu: {
    about: 'Shows the functions in which the main thread spends its time.',
    whole: 'the busy time is in',
    sum: 'of work',
    format: (nanoseconds: number) => timeParts(nanoseconds / 1e6).join(' '),
  },
  heap: {
    about: 'Shows the functions that allocate memory during the recording and keep it.',
    whole: 'the new memory comes from',
    sum: 'allocated and kept',
    format: (count: number) => byteParts(count).join(' '),
  },
}
const tabs = [
  { key: 'cpu', text: 'CPU' },
  { key: 'heap', text: 'Heap' },
] as const
const durations = ['1', '10', '60'].map((key) => ({ key, text: `${key} s` }))

export function Profile({ instance }: { readonly instance: string }): JSX.Element {
  const [kind, setKind] = useState<ProfileKind>('cpu')
  const [seconds, setSeconds] = useState('10')
  const [results, setResults] = useState<Partial<Record<ProfileKind, QueryState<CallTree>>>>({})
  const { output: tree, error } = results[kind] ?? {}
  const isRecording = kind in results && tree === undefined && error === undefined

  function record(): void {
    const show = (result: QueryState<CallTree>) => setResults((all) => ({ ...all, [kind]: result }))
    const forMs = Number(seconds) * 1_000
    show({})
    sendCommand<CallTree>(
      instance,
      `profile/${kind}`,
      { forMs },
      { timeoutMs: forMs + 60_000 },
    ).then(
      (output) => show({ output }),
      ({ message }: Error) => show({ error: message }),
    )
  }

  return (
    <section class="panel profiling" aria-labelledby="profile" aria-busy={isRecording}>
      <div class="head">
        <h2 id="profile">Profile</h2>
        <Pick<ProfileKind> label="Profile of" choices={tabs} chosen={kind} choose={setKind} />
        <Pick label="Duration" choices={durations} chosen={seconds} choose={setSeconds} />
        <button type="button" disabled={isRecording} onClick={record}>
          {isRecording ? 'Recording' : tree ? 'Record again' : 'Record'}
        </button>
        {tree && (
          <button type="button" onClick={() => save(instance, tree)}>
            Save as pprof
          </button>
        )}
      </div>
      {error !== undefined && (
        <div class="note bad" role="alert">
          <div>{error}</div>
        </div>
      )}
      {tree ? (
        <Result key={`${kind} ${tree.startedAtMs}`} tree={tree} />
      ) : (
        <p class="q">{kinds[kind].about} The process pauses briefly for it, and goes on serving.</p>
      )}
    </section>
  )
}

function Result({ tree }: { readonly tree: CallTree }): JSX.Element {
  const { frames, durationMs, startedAtMs } = tree
  const { whole, sum, format } = kinds[tree.kind]
  const spot = useMemo(() => findHotSpot(frames), [frames])
  if (spot === undefined)
    return <EmptyState title="No samples">Record for longer, or under load.</EmptyState>
  const { frame, weight, own } = spot
  const total = frames.reduce((all, { self }) => all + self, 0)
  return (
    <>
      <div class="note" role="status">
        <div>
          <b>
            {Math.round((100 * weight) / total)} % of {whole} <code>{frame.name}</code>
          </b>
          {own && own !== frame && (
            <>
              , called by <code>{own.name}</code>
            </>
          )}
          {own && ` (${own.file.split('/').slice(-2).join('/')}, line ${own.line})`}. In all:{' '}
          {format(total)} {sum} within {timeParts(durationMs).join(' ')}, from{' '}
          {formatTime(startedAtMs)}.
        </div>
      </div>
      <FlameGraph frames={frames} hot={frame} format={format} />
      <p class="q">
        Wider means more. ▲ marks what takes most. Click a frame to see it larger, and the first
        line to go back.
      </p>
    </>
  )
}

async function save(instance: string, tree: CallTree): Promise<void> {
  const link = document.createElement('a')
  link.href = URL.createObjectURL(new Blob([await pprofOf(tree)]))
  link.download = `${instance}-${tree.kind}.pb.gz`
  link.click()
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000)
}
