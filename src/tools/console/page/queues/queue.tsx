/**
 * One queue: how long messages wait, how many there are, and who takes them.
 */

import type { JSX } from 'preact'
import { useHistories } from '../data/histories.ts'
import { type ConsoleView, session } from '../data/view.ts'
import { hrefOf, workHref } from '../frame/route.ts'
import { ActionButton } from '../parts/action-button.tsx'
import { Chart } from '../parts/chart.tsx'
import { TableHead } from '../parts/column-table.tsx'
import { Icon } from '../parts/icon.tsx'
import { NotFound } from '../parts/not-found.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import {
  formatAxisTime,
  formatCount,
  formatDuration,
  formatTime,
  pluralize,
} from '../parts/quantity.tsx'
import { Actions } from '../work/actions.tsx'
import { BrokerLetters, WorkList } from '../work/list.tsx'
import { Failure, Status } from '../work/parts.tsx'
import { lateAfterMs, type Queue, withStored } from './queue-list.ts'
import { Meter } from './queues.tsx'
import { useStoredQueues } from './stored-queues.ts'

const up = ['queues', 'Queues'] as const

export function QueuePage(props: { readonly view: ConsoleView; readonly id: string }): JSX.Element {
  const { output, error } = useStoredQueues()
  const stored = output?.names.find(({ name }) => name === props.id)
  const queue = withStored(props.view, stored ? [stored] : []).find(({ name }) => name === props.id)
  const isLoading =
    session.value?.readsStore === true && output === undefined && error === undefined
  if (queue === undefined && isLoading) return <p class="q">Loading …</p>
  if (queue === undefined)
    return error ? <Failure error={error} /> : <NotFound up={up} id={props.id} what="queue" />
  const { name, ready, oldestMs, dead, old, atMs } = queue
  const oldest = ready === 0 ? '' : `, the oldest for ${formatDuration(oldestMs)}`
  const title = queue.ages
    ? `The oldest message of ${name} waits ${formatDuration(oldestMs)}`
    : name
  return (
    <>
      <Head
        up={up}
        title={title}
        say={
          old
            ? `As it was at ${formatTime(atMs)}: no process that knows it answers.`
            : `${pluralize(ready, 'message')} ${ready === 1 ? 'waits' : 'wait'}${oldest}.`
        }
      >
        <Actions
          kind="message"
          name={name}
          target={{}}
          what={`${name} for all processes`}
          actions={stored?.actions ?? []}
        />
      </Head>
      <Failure error={error} />
      {queue.isPaused && (
        <div class="note warn">
          <Status status="paused" />
          <div>
            No consumer gets a message until the queue is resumed. Messages can still be sent.
          </div>
        </div>
      )}
      {dead > 0 && (
        <div class="note warn">
          <Icon name="warn" />
          <div>
            <b>{pluralize(dead, 'dead letter')}.</b> Their attempts are used up, a consumer refused
            them, or they wait behind such a message of their key. They are not retried.
          </div>
        </div>
      )}
      {stored && <WorkList kind="message" name={name} />}
      {!stored && output?.isBroker && (
        <div class="note">
          <Icon name="queues" />
          <div>
            This engine gives out a message only by delivering it. The console shows its counts and
            its oldest dead letters, and cannot list waiting messages, discard any, or pause the
            queue for all processes.
          </div>
        </div>
      )}
      {!stored && output?.isBroker && <BrokerLetters name={name} count={dead} />}
      {queue.instance !== '' && <Charts name={name} />}
      <Consumers queue={queue} hasPages={stored !== undefined} />
      <Counts queue={queue} />
    </>
  )
}

function Counts({ queue }: { readonly queue: Queue }): JSX.Element {
  const { ready, delayed, blocked, dead } = queue
  return (
    <Panel id="messages" title="Messages" size="c4">
      <dl>
        <dt>waiting</dt>
        <dd>{formatCount(ready)}</dd>
        <dt>in flight</dt>
        <dd>{formatCount(queue.inFlight)}</dd>
        <dt>delayed</dt>
        <dd>{formatCount(delayed)}</dd>
        <dt>behind one of the same key</dt>
        <dd>{formatCount(blocked)}</dd>
        <dt>dead letters</dt>
        <dd>{formatCount(dead)}</dd>
      </dl>
    </Panel>
  )
}

function Charts({ name }: { readonly name: string }): JSX.Element {
  const [oldest, ready, inFlight, dead] = ['oldestMs', 'ready', 'inFlight', 'dead'].map(
    (field) => `queues/${name}/${field}`,
  ) as [string, string, string, string]
  const histories = useHistories([oldest, ready, inFlight, dead])
  return (
    <>
      <section class="panel c4">
        <Chart
          title="Oldest waits"
          histories={histories}
          lines={[{ name: 'highest', of: oldest, color: 'accent' }]}
          formatValue={formatAxisTime}
          limit={[lateAfterMs, 'it ages']}
          least={1_000}
        />
      </section>
      <section class="panel c4">
        <Chart
          title="Waiting"
          histories={histories}
          lines={[
            { name: 'messages', of: ready, color: 'accent' },
            { name: 'dead', of: dead, color: 'warn' },
          ]}
          formatValue={formatCount}
          least={10}
        />
      </section>
      <section class="panel c4">
        <Chart
          title="In flight"
          histories={histories}
          lines={[{ name: 'messages', of: inFlight, color: 'accent' }]}
          formatValue={formatCount}
          least={10}
        />
      </section>
    </>
  )
}

const pause = {
  verb: 'Pause',
  say: 'It finishes what it has in flight, and takes nothing new until you resume it or it restarts. Messages wait, or go to other consumers.',
  done: 'It takes no new messages.',
}
const resume = {
  verb: 'Resume',
  say: 'It takes the waiting messages at once.',
  done: 'It takes messages again.',
}

function Consumers(props: { readonly queue: Queue; readonly hasPages: boolean }): JSX.Element {
  const { consumers, name } = props.queue
  return (
    <Panel id="consumers" title="Consumers" size="c8">
      {consumers.length === 0 ? (
        <EmptyState title="No running process reports a consumer">
          A process appears here once it has called inspectable(node).
        </EmptyState>
      ) : (
        <table aria-label={`Consumers of ${name}`}>
          <TableHead headings={['process', 'in flight', ['actions', 'acts']]} />
          <tbody>
            {consumers.map(
              ({ instance, inHand: inFlight, concurrency, old, label, isPaused, slowest = [] }) => (
                <tr key={`${instance} ${label}`} class={old ? 'old' : ''}>
                  <th scope="row">
                    <a href={hrefOf('processes', instance)}>{instance}</a>
                  </th>
                  <td>
                    <Meter share={inFlight / concurrency} />
                    {inFlight} of {concurrency}
                    {old && <span class="q"> · does not answer</span>}
                    {isPaused && <b> · paused</b>}
                    {slowest.map(({ id, runningMs }) => (
                      <p key={id} class="q reason">
                        {props.hasPages ? (
                          <a href={workHref({ kind: 'message', name, id })}>{id}</a>
                        ) : (
                          id
                        )}{' '}
                        has run for {formatDuration(runningMs)}
                      </p>
                    ))}
                  </td>
                  <td class="acts">
                    <ActionButton
                      instance={instance}
                      command="consumers/pause"
                      input={{ name: label, action: isPaused ? 'resume' : 'pause' }}
                      title={`${isPaused ? 'Resume' : 'Pause'} ${label} in ${instance}?`}
                      {...(isPaused ? resume : pause)}
                    />
                  </td>
                </tr>
              ),
            )}
          </tbody>
        </table>
      )}
    </Panel>
  )
}
