/**
 * The hot keys of a cache, and the removal of a key or tag. Both are for operators only.
 */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { ListedHotKey } from '../../publishing/sections.ts'
import { visibleText } from '../../work/visible-text.ts'
import { findInstance, type QueryState, sendCommand } from '../data/commands.ts'
import { groupBy } from '../data/published.ts'
import { type ConsoleView, mayAct } from '../data/view.ts'
import { ActionButton } from '../parts/action-button.tsx'
import { ColumnTable } from '../parts/column-table.tsx'
import { Panel } from '../parts/panel.tsx'
import { formatCount, pluralize } from '../parts/quantity.tsx'
import { Failure } from '../work/parts.tsx'
import { poll } from '../work/requests.ts'
import type { ListedCache } from './cache-list.ts'

interface Props {
  readonly view: ConsoleView
  readonly cache: ListedCache
}

const listCommand = 'caches/hot-keys/list'
const processesMax = 8
const keysMax = 10

/** The responsive processes that define the cache and take commands for it. */
const operableInstances = ({ view, cache }: Props): string[] =>
  cache.reports.flatMap(({ instance }) => findInstance(view, listCommand, [instance]) ?? [])

async function readHotKeys(
  name: string,
  instances: readonly string[],
): Promise<QueryState<ListedHotKey[]>> {
  const errors: string[] = []
  const lists = await Promise.all(
    instances.map((instance) =>
      sendCommand<ListedHotKey[]>(instance, listCommand, { name }, { timeoutMs: 10_000 }).catch(
        ({ message }) => {
          errors.push(`${instance} is left out: ${message}`)
          return []
        },
      ),
    ),
  )
  const output = [...groupBy(lists.flat(), ({ key }) => key).values()]
    .map((same) => ({ ...same[0], reads: same.reduce((sum, { reads }) => sum + reads, 0) }))
    .sort((a, b) => b.reads - a.reads)
    .slice(0, keysMax)
  return errors.length === 0 ? { output } : { output, error: errors.join(' ') }
}

export function HotKeys(props: Props): JSX.Element {
  const { name } = props.cache
  const instances = mayAct() ? operableInstances(props).slice(0, processesMax) : []
  const [{ output, error }, setState] = useState<QueryState<ListedHotKey[]>>({})
  useEffect(
    () =>
      instances.length > 0
        ? poll(() => readHotKeys(name, instances).then(setState), 5_000)
        : undefined,
    [name, instances.join()],
  )
  const [instance] = instances
  if (instance === undefined) {
    return (
      <Panel id="hot-keys" title="Hot keys">
        <p class="q">
          {mayAct() ? 'No process that answers reports its keys.' : 'Only operators can see keys.'}
        </p>
      </Panel>
    )
  }
  return (
    <Panel
      id="hot-keys"
      title="Hot keys"
      aside={`sampled in ${pluralize(instances.length, 'process', 'processes')}`}
    >
      <Failure error={error} />
      {output?.length ? (
        <ColumnTable
          label="Hot keys"
          rows={output}
          keyOf={({ key }) => key}
          columns={[
            [
              'key',
              ({ key, isDigest }) => (isDigest ? `a key with the digest ${key}` : visibleText(key)),
              'user-text',
            ],
            ['estimated reads', ({ reads }) => formatCount(reads), 'num'],
            [
              'actions',
              ({ key, isDigest }) =>
                !isDigest && <Remove what="key" instance={instance} name={name} id={key} />,
              'acts',
            ],
          ]}
        />
      ) : (
        error === undefined && <p class="q">{output ? 'No key stands out.' : 'Asking …'}</p>
      )}
    </Panel>
  )
}

export function Removal(props: Props): JSX.Element | null {
  const [id, setId] = useState('')
  const [instance] = operableInstances(props)
  if (!mayAct() || instance === undefined) return null
  const target = { instance, name: props.cache.name, id }
  return (
    <Panel id="removal" title="Remove a key or tag">
      <div class="row">
        <input
          aria-label="Key or tag"
          placeholder="Key or tag"
          autocomplete="off"
          value={id}
          onInput={({ currentTarget }) => setId(currentTarget.value)}
        />
        {id !== '' && <Remove what="key" {...target} />}
        {id !== '' && <Remove what="tag" {...target} />}
      </div>
    </Panel>
  )
}

const effects = {
  key: 'The entry is removed in all processes, and the next read is a miss. With write-behind, a value that has not been saved yet is lost.',
  tag: 'All entries with this tag are invalidated in all processes. Their next reads are misses, which may put load on the source.',
}

function Remove(
  props: { readonly what: 'key' | 'tag' } & Record<'instance' | 'name' | 'id', string>,
): JSX.Element {
  const { what, instance, name, id } = props
  const subject = `${what} “${visibleText(id)}”`
  return (
    <ActionButton
      instance={instance}
      command={`caches/delete-${what}`}
      input={{ name, id }}
      verb={`Remove ${what}`}
      hard
      title={`Remove the ${subject} from ${name}?`}
      say={effects[what]}
      done={(hadEntry) =>
        what === 'tag'
          ? `Entries with the ${subject}, if there were any, are invalidated.`
          : `The ${subject} ${hadEntry === false ? 'had no entry' : 'was removed'}.`
      }
    />
  )
}
