/**
 * Shared configurations: which processes know the latest version, and a page to change one by compare-and-set.
 */

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { parseExactJson } from '../../work/forms/exact-json.ts'
import { findInstance, useCommand } from '../data/commands.ts'
import { groupBy, readSections } from '../data/published.ts'
import { type ConsoleView, mayAct } from '../data/view.ts'
import { hrefOf } from '../frame/route.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { showDialog as confirm, notify } from '../parts/dialog.tsx'
import { NotFound } from '../parts/not-found.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { formatTime, pluralize } from '../parts/quantity.tsx'
import { QueryResult } from '../parts/query-result.tsx'
import { matches } from '../parts/rows.tsx'
import { act, notOperable } from '../processes/operate.ts'

interface ReadResult {
  readonly value: unknown
  readonly history: readonly { version: string; seenAtMs: number; value: unknown }[]
}

const up = ['settings', 'Settings'] as const

function selectConfigurations(view: ConsoleView) {
  const parts = readSections<Record<'name' | 'version', string>>(view, 'configurations/')
  return [
    ...groupBy(
      parts.filter(({ old }) => !old),
      ({ part }) => part.name,
    ),
  ].map(([name, all]) => {
    const latest = all.map(({ part }) => BigInt(part.version)).reduce((a, b) => (a > b ? a : b))
    const current = all
      .filter(({ part }) => part.version === `${latest}`)
      .map(({ instance }) => instance)
    const knownTo = `${current.length} of ${pluralize(all.length, 'process', 'processes')}`
    return { name, version: latest === 0n ? 'initial' : `${latest}`, current, knownTo }
  })
}

export function Configurations(props: {
  readonly view: ConsoleView
  readonly search: string
}): JSX.Element {
  const all = selectConfigurations(props.view)
  return (
    <Panel id="configurations" title="Configuration" size="c8">
      {all.length === 0 ? (
        <EmptyState title="Nothing is configured">
          {"Define one with configuration(node, 'pricing', { initial })."}
        </EmptyState>
      ) : (
        <ColumnTable
          label="Configurations"
          rows={all.filter(({ name }) => matches(props.search, name))}
          keyOf={({ name }) => name}
          columns={[
            ['name', ({ name }) => <a href={hrefOf('settings', name)}>{name}</a>],
            ['version', ({ version }) => version, 'w'],
            ['known to', ({ knownTo }) => knownTo],
          ]}
        />
      )}
    </Panel>
  )
}

export function ConfigurationPage({
  view,
  id,
}: {
  readonly view: ConsoleView
  readonly id: string
}): JSX.Element {
  const current = selectConfigurations(view).find(({ name }) => name === id)
  // A draft must outlive a moment in which no process answers.
  const [instance] = useState(() =>
    mayAct() ? findInstance(view, 'configurations/read', current?.current ?? []) : undefined,
  )
  const target =
    (mayAct() && findInstance(view, 'configurations/read', current?.current ?? [])) || instance
  const result = useCommand<ReadResult>(
    target,
    'configurations/read',
    { name: id },
    current?.version,
  )
  if (current === undefined && target === undefined)
    return <NotFound up={up} id={id} what="configuration" />
  return (
    <>
      <Head
        up={up}
        title={id}
        say={current && `Version ${current.version}, known to ${current.knownTo}.`}
      />
      {target === undefined ? (
        <p class="note">{mayAct() ? notOperable : 'Values are only for those who may act.'}</p>
      ) : (
        <QueryResult answer={result}>
          {(read) => <Editor instance={target} name={id} {...read} />}
        </QueryResult>
      )}
    </>
  )
}

function Editor({
  instance,
  name,
  value,
  history,
}: ReadResult & Record<'instance' | 'name', string>): JSX.Element {
  /** `expected` is the value at which the typing began. */
  const [draft, setDraft] = useState<{ readonly text: string; readonly expected: unknown }>()
  async function save(next: unknown, expected: unknown): Promise<void> {
    const say = `${describeChanges(expected, next)}\n\nAll processes use it within moments. Its schema is checked first.`
    if (!(await confirm({ title: `Change ${name}?`, say, verb: 'Save' }))) return
    const input = { name, expected, value: next }
    if (await act(instance, 'configurations/replace', input, () => `${name} is saved.`))
      setDraft(undefined)
  }
  function saveDraft(): void {
    try {
      void save(parseExactJson(draft?.text ?? ''), draft?.expected)
    } catch (error) {
      notify(error instanceof RangeError ? error.message : `That is not valid JSON: ${error}`)
    }
  }
  return (
    <>
      <Panel id="value" title="Value" size="c4">
        <textarea
          class="json"
          aria-labelledby="value"
          rows={12}
          spellcheck={false}
          value={draft?.text ?? JSON.stringify(value, null, 2)}
          onInput={({ currentTarget }) =>
            setDraft({ expected: value, ...draft, text: currentTarget.value })
          }
        />
        <div class="row">
          <button type="button" class="go" disabled={!draft} onClick={saveDraft}>
            Save …
          </button>
          <button type="button" disabled={!draft} onClick={() => setDraft(undefined)}>
            Discard
          </button>
        </div>
      </Panel>
      <Panel
        id="history"
        title="History"
        size="c8"
        aside={`the last ten that ${instance} has seen`}
      >
        <ColumnTable
          label={`History of ${name}`}
          rows={history.map((entry, index) => ({ ...entry, index, before: history[index + 1] }))}
          keyOf={({ version }) => version}
          columns={[
            ['seen at', ({ seenAtMs }) => formatTime(seenAtMs)],
            [
              'change',
              (row) =>
                row.before ? describeChanges(row.before.value, row.value) : formatValue(row.value),
              'prose',
            ],
            [
              'actions',
              (row) =>
                row.index === 0 ? (
                  'in use'
                ) : (
                  <button type="button" onClick={() => void save(row.value, value)}>
                    Go back …
                  </button>
                ),
            ],
          ]}
        />
      </Panel>
    </>
  )
}

const formatValue = (value: unknown): string =>
  (JSON.stringify(value) ?? 'nothing').replace(/(?<=^.{200}).+/, '…')

function describeChanges(before: unknown, after: unknown): string {
  const fieldsOf = (value: unknown): Record<string, unknown> =>
    typeof value === 'object' && value ? { ...value } : { value }
  const a = fieldsOf(before)
  const b = fieldsOf(after)
  const changes = Object.keys({ ...a, ...b })
    .filter((key) => JSON.stringify(a[key]) !== JSON.stringify(b[key]))
    .map((key) => `${key} from ${formatValue(a[key])} to ${formatValue(b[key])}`)
  return changes.join('; ') || 'no change'
}
