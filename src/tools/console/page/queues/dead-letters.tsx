/**
 * Pages through a queue's dead letters by commands to a process. It serves consoles without a store, and brokers, where a
 * polling list would keep consuming the messages.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { DeadLetterSummary } from '../../publishing/sections.ts'
import { findInstance, useCommand } from '../data/commands.ts'
import { type ConsoleView, mayAct } from '../data/view.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { Copy } from '../parts/copy.tsx'
import { showDialog as confirm } from '../parts/dialog.tsx'
import { Panel } from '../parts/panel.tsx'
import { pluralize } from '../parts/quantity.tsx'
import { Json, QueryResult } from '../parts/query-result.tsx'
import { rowsMax } from '../parts/rows.tsx'
import { When } from '../parts/when.tsx'
import { act, notOperable } from '../processes/operate.ts'
import type { Queue } from './queue-list.ts'

export function DeadLetters({
  view,
  queue,
}: {
  readonly view: ConsoleView
  readonly queue: Queue
}): JSX.Element {
  const { name, dead, consumers } = queue
  const [after, setAfter] = useState('')
  const [redrives, setRedrives] = useState(0)
  const [opened, setOpened] = useState<DeadLetterSummary>()
  const instance = findInstance(
    view,
    'dead-letters/list',
    [...consumers, queue].map((item) => item.instance),
  )
  const result = useCommand<DeadLetterSummary[]>(
    instance,
    'dead-letters/list',
    { name, after },
    `${dead} ${redrives}`,
  )
  if (instance === undefined)
    return <p class="q">{queue.old ? 'No process can list them now.' : notOperable}</p>

  const goToPage = (position = ''): void => {
    setAfter(position)
    setOpened(undefined)
  }
  const redrive = async (letters: readonly DeadLetterSummary[] | 'all'): Promise<void> => {
    const title = `Send ${pluralize(letters === 'all' ? dead : letters.length, 'message')} again?`
    const say = `Consumers of ${name} get them at once, with fresh attempts. What an earlier attempt did is not undone.`
    if (!(await confirm({ title, say, verb: 'Send again' }))) return
    const ids = letters === 'all' ? letters : letters.map(({ id }) => id)
    await act(
      instance,
      'dead-letters/redrive',
      { name, ids },
      (moved) => `${pluralize(Number(moved), 'message')} sent again.`,
    )
    setRedrives(redrives + 1)
    goToPage()
  }
  const actions = (letter: DeadLetterSummary) => (
    <div class="row">
      <button type="button" onClick={() => setOpened(letter)}>
        Body
      </button>
      <button type="button" onClick={() => void redrive([letter])}>
        Send again …
      </button>
    </div>
  )
  const { output: page = [] } = result
  return (
    <>
      <Panel id="dead" title="Dead letters, the oldest first">
        <QueryResult answer={result}>
          {(letters) => <Letters letters={letters} actions={actions} />}
        </QueryResult>
        <div class="row">
          {mayAct() && page.length > 1 && (
            <button type="button" class="go" onClick={() => void redrive('all')}>
              Send all again …
            </button>
          )}
          {after !== '' && (
            <button type="button" onClick={() => goToPage()}>
              First page
            </button>
          )}
          {page.length >= rowsMax && (
            <button type="button" onClick={() => goToPage(page.at(-1)?.position)}>
              Next page
            </button>
          )}
        </div>
      </Panel>
      {opened && (
        <Body key={opened.position} instance={instance} name={name} after={after} {...opened} />
      )}
    </>
  )
}

function Letters(props: {
  readonly letters: readonly DeadLetterSummary[]
  actions(letter: DeadLetterSummary): JSX.Element
}): JSX.Element {
  return (
    <ColumnTable<DeadLetterSummary>
      label="Dead letters"
      rows={props.letters}
      keyOf={({ position }) => position}
      columns={[
        ['id', ({ id }) => id, 'reason'],
        ['since', ({ diedAtMs }) => <When atMs={diedAtMs} />, 'w'],
        ['reason', ({ reason }) => <Reason text={reason} />, 'reason'],
        ['attempts', ({ attempts }) => attempts, 'num w'],
        ...(mayAct() ? [['actions', props.actions] as const] : []),
      ]}
    />
  )
}

function Reason({ text }: { readonly text: string }): JSX.Element {
  const [first, ...rest] = text.split('\n')
  if (rest.length === 0) return <>{first}</>
  return (
    <details>
      <summary>{first}</summary>
      <pre class="json">{rest.join('\n')}</pre>
      <Copy what="stack" text={text} />
    </details>
  )
}

function Body({
  instance,
  name,
  after,
  id,
  position,
}: Record<'instance' | 'name' | 'after' | 'id' | 'position', string>): JSX.Element {
  const result = useCommand(instance, 'dead-letters/body', { name, after, position })
  return (
    <Panel id="body" title={`Body of ${id}`}>
      <QueryResult answer={result}>{(body) => <Json of={body} />}</QueryResult>
    </Panel>
  )
}
