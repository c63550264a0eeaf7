/**
 * One queue: how long messages wait, how many there are, and who takes them.
 */

import type { JSX } from 'preact'
import { useHistories } from '../data/histories.ts'
import type { ConsoleView } from '../data/view.ts'
import { hrefOf } from '../frame/route.ts'
import { ActionButton } from '../parts/action-button.tsx'
import { Chart } from '../parts/chart.tsx'
import { Icon } from '../parts/icon.tsx'
import { NotFound } from '../parts/not-found.tsx'
import { Head, Nothing, Panel } from '../parts/panel.tsx'
import { clock, counted, scaleTime, spoken, whole } from '../parts/quantity.tsx'
import { DeadLetters } from './dead-letters.tsx'
import { agesAfterMs, type Queue, queuesOf } from './queue-list.ts'
import { Meter } from './queues.tsx'

const up = ['queues', 'Queues'] as const

export function QueuePage(props: { readonly view: ConsoleView; readonly id: string }): JSX.Element {
  const queue = queuesOf(props.view).find(({ name }) => name === props.id)
  if (queue === undefined) return <NotFound up={up} id={props.id} what="queue" />
  const { name, ready, oldestMs, delayed, blocked, dead, old, atMs } = queue
  const oldest = ready === 0 ? '' : `, the oldest for ${spoken(oldestMs)}`
  const title = queue.ages ? `The oldest message of ${name} waits ${spoken(oldestMs)}` : name
  return (
    <>
      <Head
        up={up}
        title={title}
        say={
          old
            ? `As it was at ${clock(atMs)}: no process that knows it answers.`
            : `${counted(ready, 'message')} wait${oldest}.`
        }
      />
      {dead > 0 && (
        <div class="note warn">
          <Icon name="warn" />
          <div>
            <b>{counted(dead, 'dead letter')}.</b> Their attempts are used up, or a consumer refused
            them. They are not retried.
          </div>
        </div>
      )}
      {dead > 0 && <DeadLetters view={props.view} queue={queue} />}
      <Charts name={name} />
      <Consumers queue={queue} />
      <Panel id="messages" title="Messages" size="c4">
        <dl>
          <dt>waiting</dt>
          <dd>{whole(ready)}</dd>
          <dt>in flight</dt>
          <dd>{whole(queue.inFlight)}</dd>
          <dt>delayed</dt>
          <dd>{whole(delayed)}</dd>
          <dt>behind one of the same key</dt>
          <dd>{whole(blocked)}</dd>
          <dt>dead letters</dt>
          <dd>{whole(dead)}</dd>
        </dl>
      </Panel>
    </>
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
          tell={scaleTime}
          limit={[agesAfterMs, 'it ages']}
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
          tell={whole}
          least={10}
        />
      </section>
      <section class="panel c4">
        <Chart
          title="In flight"
          histories={histories}
          lines={[{ name: 'messages', of: inFlight, color: 'accent' }]}
          tell={whole}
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

function Consumers({ queue: { consumers, name } }: { readonly queue: Queue }): JSX.Element {
  return (
    <Panel id="consumers" title="Consumers" size="c8">
      {consumers.length === 0 ? (
        <Nothing title="It has no consumer">Messages wait until a process does.</Nothing>
      ) : (
        <table aria-label={`Consumers of ${name}`}>
          <thead>
            <tr>
              <th scope="col">process</th>
              <th scope="col">in flight</th>
              <th scope="col" class="w">
                actions
              </th>
            </tr>
          </thead>
          <tbody>
            {consumers.map(({ instance, inHand, concurrency, old, label, isPaused }) => (
              <tr key={`${instance} ${label}`} class={old ? 'old' : ''}>
                <th scope="row">
                  <a href={hrefOf('processes', instance)}>{instance}</a>
                </th>
                <td>
                  <Meter share={inHand / concurrency} />
                  {inHand} of {concurrency}
                  {old && <span class="q"> · does not answer</span>}
                  {isPaused && <b> · paused</b>}
                </td>
                <td class="w">
                  <ActionButton
                    instance={instance}
                    command="consumers/pause"
                    input={{ name: label, action: isPaused ? 'resume' : 'pause' }}
                    title={`${isPaused ? 'Resume' : 'Pause'} ${label} in ${instance}?`}
                    {...(isPaused ? resume : pause)}
                  />
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </Panel>
  )
}
