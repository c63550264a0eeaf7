/** What remote branches and outboxes add. See `../store-kinds.mjs` for the form. */
import { outbox, queue } from 'holdfast/messaging'
import { branch, remoteBranch, saga, tcc } from 'holdfast/transactions'
import { onSqlServer, openDatabases, recordingBranch } from '../0.5/shared.mjs'
import { gate } from '../waiting.mjs'

const withoutDue = ['etcd', 'zookeeper']
const forCommits = { needs: ['records'], not: ['redis', ...withoutDue] }
const options = { ttlMs: 5_000 }
const patient = { timeoutMs: 600_000 }

/** A service that responds 400 to everything, and whose rollback the writer leaves in flight. */
function rejectingBranch(mode) {
  const undoing = gate(mode)
  const { remote } = recordingBranch(async ({ op }) => {
    if (op === 'cancel' || op === 'compensate') await undoing.pass()
    return new Response('', { status: 400 })
  })
  return { remote, undoing }
}

export const kinds = {
  // Without the stored status, the reader would repeat the rollback for ever.
  'sagas whose remote step was rejected': {
    needs: ['records'],
    not: withoutDue,
    expected: 'rolled-back',
    define({ node, mode }) {
      const { remote, undoing } = rejectingBranch(mode)
      const place = saga(node, 'rejected-saga', options).step('stock', {
        remote,
        attemptsMax: 1,
        ...patient,
      })
      return {
        write: () => place.begin({}, { id: 'order' }).then(undoing.reached),
        read: async () => (await place.wait('order')).status,
      }
    },
  },
  'TCC whose remote step was rejected': {
    ...forCommits,
    expected: 'rolled-back',
    define({ node, mode }) {
      const { remote, undoing } = rejectingBranch(mode)
      const book = tcc(node, 'rejected-tcc', options).step('seat', { remote, ...patient })
      return {
        write: () => book.begin({}, { id: 'booking' }).then(undoing.reached),
        read: async () => (await book.wait('booking')).status,
      }
    },
  },
  // The reader has had no response yet, so only the record tells it which service understands the question.
  'undecided TCC that knows which branches report their state': {
    ...forCommits,
    expected: { status: 'rolled-back', asked: ['holdfast'] },
    define({ node, mode }) {
      const [trying, asked] = [gate(mode), []]
      function service(name) {
        const headers = name === 'holdfast' ? { 'holdfast-wire': '1' } : {}
        async function fetch(url, init) {
          const request = new Request(url, init)
          if (request.headers.has('holdfast-ask')) {
            asked.push(name)
            const state = { ...headers, 'holdfast-state': 'applied' }
            return new Response('', { status: 425, headers: state })
          }
          if (name === 'holdfast' && (await request.json()).hangs) await trying.pass()
          return Response.json({}, { headers })
        }
        return { remote: remoteBranch(`http://127.0.0.1/${name}`, { fetch }), ...patient }
      }
      const book = tcc(node, 'asking-tcc', { ...options, ...patient })
        .step('card', service('other'))
        .step('seat', service('holdfast'))
      return {
        async write() {
          await book.run({ hangs: false }, { id: 'first' })
          await book.begin({ hangs: true }, { id: 'undecided' })
          await trying.reached()
        },
        read: async () => ({ status: (await book.wait('undecided')).status, asked }),
      }
    },
  },
  // The reader's schema rejects every input.
  'markers of branches with the input that they accepted': {
    needs: ['database'],
    expected: [{ seats: 1 }, { seats: 2 }],
    define({ node, own, mode }) {
      const validate = (input) =>
        mode === 'write' ? { value: { seats: 1, ...input } } : { issues: [{ message: 'too late' }] }
      const confirmed = []
      const hold = branch(node, 'hold', {
        database: own.database,
        input: { '~standard': { version: 1, vendor: 'golden', validate } },
        try: () => ({ by: mode }),
        confirm: (input) => void confirmed.push(input),
        cancel() {},
      })
      // The first marker keeps the schema's output, and the second a digest of the input.
      async function callBoth(op) {
        for (const [at, input] of [{}, { seats: 2 }].entries()) {
          const query = `gid=${'b'.repeat(32)}&branch_id=0${at + 1}&op=${op}&trans_type=tcc`
          const headers = { 'content-type': 'application/json' }
          const init = { method: 'POST', headers, body: JSON.stringify(input) }
          await hold.fetch(new Request(`http://127.0.0.1/hold?${query}`, init))
        }
      }
      return { write: () => callBoth('try'), read: () => callBoth('confirm').then(() => confirmed) }
    },
  },
  // A database without any registration would accept both messages, with a warning.
  'relays that have registered in the database of a tenant': {
    ...onSqlServer,
    expected: { relayed: 'written', unrelayed: 'configuration' },
    async define(context) {
      const { app_tenant: tenant } = await openDatabases(context, ['app_tenant'])
      const namespace = 'tenants'
      async function send(name) {
        const node = context.newNode({ namespace })
        const [box, mails] = [outbox(node, name), queue(node, 'mails')]
        return tenant
          .transaction((tx) => box.send(tx, mails, 'welcome'))
          .then(
            () => 'written',
            ({ code }) => code,
          )
      }
      return {
        async write() {
          const node = context.newNode({ namespace, database: tenant })
          outbox(node, 'relayed')
          await node.start()
          await node.stop()
        },
        read: async () => ({ relayed: await send('relayed'), unrelayed: await send('unrelayed') }),
      }
    },
  },
}
