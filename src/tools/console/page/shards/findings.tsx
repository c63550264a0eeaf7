/**
 * What `check()` finds in the schema of some shards, and what `verify()` finds in their data.
 */
import type { ComponentChildren, JSX } from 'preact'
import type { SchemaFinding } from '../../../../features/sharding/check/types.ts'
import type { DataFinding, Verification } from '../../../../features/sharding/verify/finding.ts'
import { findOffers, useCommand } from '../data/commands.ts'
import { type ConsoleView, mayAct } from '../data/view.ts'
import { ActionButton } from '../parts/action-button.tsx'
import { Panel } from '../parts/panel.tsx'
import { formatTime, pluralize } from '../parts/quantity.tsx'

interface Props {
  readonly view: ConsoleView
  readonly name: string
}

const schemaRefreshMs = 60_000
const dataRefreshMs = 3_000

const sentence = (text: string): string => (text.endsWith('.') ? text : `${text}.`)

function Finding(props: {
  readonly tone: 'bad' | 'warn'
  readonly title: string
  readonly finding: SchemaFinding | DataFinding
  readonly children: ComponentChildren
}): JSX.Element {
  const { tone, title, finding, children } = props
  return (
    <li class={`note ${tone}`}>
      <div>
        <b>{title}</b>: {sentence(finding.problem)}
        <br />
        Remedy: {sentence(finding.remedy)}
        {children}
      </div>
    </li>
  )
}

/** Draws nothing while no process offers the command. */
export function SchemaFindings({ view, name }: Props): JSX.Element | null {
  const command = `shards/${name}/check/list`
  const instance = findOffers(view, command)[0]?.instance
  const revision = Math.floor(view.nowMs / schemaRefreshMs)
  const { output, error } = useCommand<readonly SchemaFinding[]>(instance, command, null, revision)
  if (instance === undefined) return null
  const aside = output && pluralize(output.length, 'finding')
  return (
    <Panel id={`schema-${name}`} title={`Schema of ${name}`} aside={aside}>
      {error && <p class="note bad">The check failed: {error}</p>}
      {!error && !output && <p class="note">Checking the schema.</p>}
      {output?.length === 0 && <p class="note">The schema works in several databases.</p>}
      <ul class="findings">
        {output?.map((finding) => (
          <Finding
            key={finding.id}
            tone={finding.severity === 'error' ? 'bad' : 'warn'}
            title={`${finding.severity === 'error' ? 'Error' : 'Warning'} in ${finding.table}`}
            finding={finding}
          >
            <br />
            Id: <code>{finding.id}</code>
          </Finding>
        ))}
      </ul>
    </Panel>
  )
}

function describeVerification(verification: Verification | null | undefined): string {
  if (!verification) return 'The data has not been verified.'
  const { startedAtMs, endedAtMs, error, findings = [] } = verification
  if (endedAtMs === undefined) return `Verifying since ${formatTime(startedAtMs)}.`
  if (error) return `The verification failed: ${sentence(error)}`
  const result = findings.length > 0 ? pluralize(findings.length, 'finding') : 'no findings'
  return `Verified at ${formatTime(endedAtMs)}: ${result}.`
}

export function DataFindings({ view, name }: Props): JSX.Element | null {
  const command = `shards/${name}/verify/${mayAct() ? 'read' : 'status'}`
  const instance = findOffers(view, command)[0]?.instance
  const revision = Math.floor(view.nowMs / dataRefreshMs)
  const { output, error } = useCommand<Verification | null>(instance, command, null, revision)
  if (instance === undefined) return null
  return (
    <Panel id={`data-${name}`} title={`Data of ${name}`}>
      <p class={error || output?.error ? 'note bad' : 'note'}>
        {error ?? describeVerification(output)}{' '}
        <ActionButton
          verb="Verify data"
          title={`Verify the data of ${name}?`}
          say="This reads every row of the sharded and broadcast tables, one page at a time, and changes nothing."
          instance={instance}
          command={`shards/${name}/verify`}
          input={{ name }}
          done="The verification has begun."
        />
      </p>
      <ul class="findings">
        {output?.findings?.map((finding) => (
          <Finding
            key={finding.problem}
            tone={finding.kind === 'unverified' ? 'warn' : 'bad'}
            title={`${finding.count > 0 ? `${pluralize(finding.count, 'row')} of ` : ''}${finding.table} in ${finding.databases.join(', ')}`}
            finding={finding}
          >
            {finding.examples.length > 0 && (
              <div>
                Such as:{' '}
                {finding.examples.map((example) => (
                  <code key={example}>{example}</code>
                ))}
              </div>
            )}
          </Finding>
        ))}
      </ul>
    </Panel>
  )
}
