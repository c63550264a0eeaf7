/**
 * Settings: what can change while the system runs, what its engines cannot promise, and who may do what.
 */

import type { JSX } from 'preact'
import { type ConsoleView, mayAct, session } from '../data/view.ts'
import { useAddressText } from '../frame/address-state.ts'
import { Head, Panel } from '../parts/panel.tsx'
import { pluralize } from '../parts/quantity.tsx'
import { Search } from '../parts/rows.tsx'
import { Backups } from './backups.tsx'
import { Configurations } from './configurations.tsx'
import { Engines } from './engines.tsx'

const guards = {
  loopback: 'Every program and user of this machine. Set HOLDFAST_TOKEN to require a token.',
  token: 'Those who have the token of “holdfast up”.',
  allow: 'Those that your code admits, in dashboard(node, { allow }).',
}

export function Settings({ view }: { readonly view: ConsoleView }): JSX.Element {
  const [search, setSearch] = useAddressText('q')
  return (
    <>
      <Head
        title="Settings"
        say={`What can change while ${view.name} runs, what its engines cannot promise, and who may do what.`}
      >
        <Search label="Configuration" text={search} change={setSearch} />
      </Head>
      <Configurations view={view} search={search} />
      <Access />
      <Backups view={view} />
      <Engines view={view} />
    </>
  )
}

function Access(): JSX.Element | null {
  if (session.value === undefined) return null
  const { guard, refused } = session.value
  return (
    <Panel id="access" title="Access" size="c4" aside="all others are refused">
      <dl>
        <dt>who</dt>
        <dd>{guards[guard]}</dd>
        <dt>you may</dt>
        <dd>
          {mayAct()
            ? 'Look and act: retry, redrive, roll back, change configuration.'
            : 'Look, but not at bodies, inputs, configuration and heaps.'}
        </dd>
      </dl>
      {refused !== undefined && (
        <p class="more">Refused before this page was opened: {pluralize(refused, 'request')}.</p>
      )}
    </Panel>
  )
}
