/**
 * An operator's actions on a parked transaction: retry, skip and force. What cannot be taken back asks first.
 */
import type { JSX } from 'preact'
import { type Confirmation, showDialog } from '../parts/dialog.tsx'
import { operate } from '../processes/operate.ts'
import type { TransactionRow } from './transaction-list.ts'

export function OperatorActions(props: {
  readonly of: TransactionRow
  readonly step: string
}): JSX.Element {
  const {
    of: { instance, name, id },
    step,
  } = props
  async function send(action: string, question?: Confirmation): Promise<void> {
    if (question !== undefined && !(await showDialog({ ...question, hard: true }))) return
    const reason = 'an operator ended it in the console'
    await operate(instance, 'transactions', { action, name, id, step, reason })
  }
  const skip = {
    title: `Skip ${step} of ${id}?`,
    say: `The transaction goes on as if ${step} were settled. Do it only when you have fixed that by hand.`,
    verb: 'Skip',
  }
  const force = {
    title: `End ${id} by force?`,
    say: 'It ends with the status mixed. You must repair its partial effects by hand. This cannot be undone.',
    verb: 'Force',
    word: name,
  }
  return (
    <section class="panel" aria-label="Actions">
      <div class="row">
        <button type="button" class="go" onClick={() => void send('retry')}>
          Retry
        </button>
        <button type="button" class="danger" onClick={() => void send('skip', skip)}>
          Skip …
        </button>
        <button type="button" class="danger" onClick={() => void send('force', force)}>
          Force …
        </button>
      </div>
    </section>
  )
}
