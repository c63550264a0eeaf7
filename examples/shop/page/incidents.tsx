/** Buttons that cause an incident, and where in the console to resolve it. */
import { Actions, Panel } from './parts.tsx'
import { ask } from './requests.ts'

const cause = (incident: string, sentence: (id: string) => string) => async (): Promise<string> =>
  sentence((await ask<{ id: string }>(`admin/incidents/${incident}`, {})).id)

export function Incidents() {
  return (
    <Panel title="Incidents" by={['dead letters, parked sagas', 'overview']}>
      <p>
        The label printer jams, so a message fails twice and becomes a dead letter. Send it again
        from{' '}
        <a href="/#/queues/parcel-labels" target="console">
          its queue
        </a>
        .
      </p>
      <Actions
        actions={{ 'Cause a dead letter': cause('dead-letter', (id) => `Sent label ${id}.`) }}
      />
      <p>
        An express order is paid, but no courier is available, so its saga is parked. Retry the step
        in{' '}
        <a href="/#/work/saga/express-order?status=parked" target="console">
          the parked orders
        </a>
        .
      </p>
      <Actions
        actions={{ 'Cause a stuck order': cause('stuck-order', (id) => `Placed order ${id}.`) }}
      />
    </Panel>
  )
}
