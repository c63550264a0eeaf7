/**
 * The page of releases: each rollout with its steps, the new release beside the present one, and an operator's actions.
 */

import type { JSX } from 'preact'
import type { Published } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { TableHead } from '../parts/column-table.tsx'
import { type Confirmation, showDialog } from '../parts/dialog.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { AsOf, formatCount, Quantity, timeParts } from '../parts/quantity.tsx'
import { operate } from '../processes/operate.ts'
import {
  describeNextStep,
  type Health,
  type Rollout,
  type Run,
  selectRollouts,
  titleOf,
} from './release-list.ts'

export function Releases({ view }: { readonly view: ConsoleView }): JSX.Element {
  const rollouts = selectRollouts(view)
  return (
    <>
      <Head title="Releases" />
      {rollouts.length === 0 && (
        <Panel id="rollouts" title="Rollouts">
          <EmptyState title="No process defines a rollout">
            With rollout(node, name, …) a new release gets its users step by step, and appears here.
          </EmptyState>
        </Panel>
      )}
      {rollouts.map((rollout, index) => {
        const { last, everyMs } = rollout.part
        return (
          <Panel
            key={rollout.section}
            id={`rollout-${index}`}
            size="c8 release"
            title={titleOf(rollout.part)}
            aside={<AsOf old={rollout.old} atMs={rollout.atMs} />}
          >
            {last === undefined && rollout.part.releases.length > 0 && (
              <p>Running releases: {rollout.part.releases.join(', ')}.</p>
            )}
            {last && <Stages run={last} />}
            {last && <Comparison run={last} />}
            {last && <p>{describeNextStep(last, everyMs)}</p>}
            {last && last.end === undefined ? (
              <Actions of={rollout} run={last} />
            ) : (
              <Candidates of={rollout} />
            )}
          </Panel>
        )
      })}
    </>
  )
}

function Stages({ run: { percents, step, end } }: { readonly run: Run }): JSX.Element {
  const current = end?.status === 'committed' ? percents.length : step
  return (
    <ol class="stages" aria-label="Share of users">
      {percents.map((percent, index) => (
        <li
          key={percent}
          class={index < current ? 'past' : ''}
          aria-current={index === current ? 'step' : undefined}
        >
          {percent} % {index === current && <small>{end ? 'went back' : 'now'}</small>}
        </li>
      ))}
    </ol>
  )
}

const measures: Readonly<Record<string, (health: Health) => readonly [string, string]>> = {
  p99: ({ p99Ms }) => timeParts(p99Ms),
  errors: ({ errorShare }) => [(errorShare * 100).toFixed(1), '%'],
  calls: ({ calls }) => [formatCount(calls), ''],
}

function Comparison({ run: { measured, present, release } }: { readonly run: Run }): JSX.Element {
  return (
    <table aria-label={`${release} beside ${present}`}>
      <TableHead headings={['as callers see it', [present, 'num'], [release, 'num']]} />
      <tbody>
        {Object.entries(measures).map(([name, read]) => (
          <tr key={name}>
            <th scope="row">{name}</th>
            {(['present', 'next'] as const).map((side) => (
              <td key={side} class="num">
                {measured?.[side].calls ? <Quantity of={read(measured[side])} /> : '–'}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  )
}

function Actions({ of, run }: { readonly of: Published<Rollout>; readonly run: Run }): JSX.Element {
  const { name, service } = of.part
  const { id, step, percents, present, release, isHeld } = run
  const next = percents[step + 1]
  async function send(action: string, question?: Confirmation): Promise<void> {
    if (question !== undefined && !(await showDialog(question))) return
    await operate(of.instance, { action, name, id, step, seen: { step, isHeld } })
  }
  const back = {
    title: `Roll ${service} back to ${present}?`,
    say: `All users go to ${present} within seconds. Calls in flight end where they are. ${release} can be rolled out again later.`,
    verb: `Roll back to ${present}`,
  }
  const forward = {
    title: next === undefined ? `Commit ${release}?` : `Give ${release} ${next} % of the users?`,
    say: 'This step ends now, whatever its measurements say. After the last step, only a new rollout leads back.',
    verb: next === undefined ? 'Commit now' : `Go to ${next} % now`,
    hard: true,
  }
  return (
    <div class="row">
      <button type="button" class="go" onClick={() => void send('roll-back', back)}>
        {back.verb} …
      </button>
      <button type="button" onClick={() => void send(isHeld ? 'resume' : 'hold')}>
        {isHeld ? 'Let it go on' : `Stay at ${percents[step]} %`}
      </button>
      <button type="button" class="danger" onClick={() => void send('promote', forward)}>
        {forward.verb} …
      </button>
    </div>
  )
}

/** Releases that have a process, and could have the users. */
function Candidates({ of }: { readonly of: Published<Rollout> }): JSX.Element | null {
  const { name, service, present, releases } = of.part
  if (releases.length < 2) return null
  async function begin(release: string): Promise<void> {
    const say = 'It gets the users step by step, and goes back by itself if it is not healthy.'
    if (!(await showDialog({ title: `Roll out ${service} ${release}?`, say, verb: 'Roll out' })))
      return
    await operate(of.instance, {
      action: 'begin',
      name,
      release,
      id: `console-${of.atMs}`,
      seen: { present },
    })
  }
  return (
    <div class="row">
      {releases
        .filter((release) => release !== present)
        .map((release) => (
          <button key={release} type="button" onClick={() => void begin(release)}>
            Roll out {release} …
          </button>
        ))}
    </div>
  )
}
