import {
  remoteBranch,
  tcc,
  threePhaseCommit,
  twoPhaseCommit,
} from '../../../../src/api/transactions.ts'
import { branchPrefix } from '../../../../src/features/transactions/two-phase-commit/resources.ts'
import { check, eventually } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { costOfWaiting } from '../jobs/shared.ts'
import {
  callFromDrainedStep,
  cancelFromAnotherRequest,
  databaseOf,
  handOverStuckWork,
  rollBackPreparedAtEnd,
  service,
} from './application.ts'
import { begin, cancelInOrder, commit, durable, inVersions, timeoutMs } from './durable.ts'

const defineTcc =
  (phase: 'try' | 'confirm') =>
  ({ node, version, callback, observe }) =>
    inVersions(version, (options) =>
      tcc(node, 'booking', options).step(`seat-${options.version}`, {
        try: ({ id }) => observe(id),
        confirm: ({ id }) => observe(id),
        cancel: ({ id }) => observe(id),
        [phase]: ({ id }, { signal }) => callback(id, signal),
        timeoutMs,
      }),
    )

const defineCommit = (protocol, more) => (setup) =>
  inVersions(setup.version, (options) => {
    rollBackPreparedAtEnd(
      setup.scene,
      branchPrefix(setup.node.namespace, 'transfer', options.version),
    )
    return protocol(setup.node, 'transfer', { ...options, ...more, timeoutMs }).step(
      `debit-${options.version}`,
      {
        database: databaseOf(setup),
        run: ({ id }, { signal }) => setup.callback(id, signal),
      },
    )
  })

export const probes = [
  probe({
    ...durable,
    name: 'TCC',
    covers: ['tcc'],
    engines: ['postgres', 'mysql'],
    define: defineTcc('try'),
    run: commit,
    cases: { 'order/cancel': cancelInOrder, 'context/cancel': cancelFromAnotherRequest },
  }),
  probe({
    name: 'TCC',
    variant: 'confirm',
    simulatedCases: costOfWaiting((bookings, id) => commit(bookings, { id })),
    isSimulated: true,
    excess: 'stored',
    covers: ['tcc'],
    engines: ['postgres'],
    callback: 'worker',
    define: defineTcc('confirm'),
    run: begin,
    cases: { 'shutdown/from a step': callFromDrainedStep, 'shutdown/handover': handOverStuckWork },
  }),
  probe({
    ...durable,
    name: 'two-phase commit',
    covers: ['twoPhaseCommit'],
    engines: ['postgres', 'mysql'],
    define: defineCommit(twoPhaseCommit, {}),
    run: commit,
    cases: {
      'order/cancel': cancelInOrder,
      async 'deploys/remote step with fetch'(scene) {
        let isDown = true
        const url = await service(scene, 'stock', (request, response) =>
          response.writeHead(isDown && request.url.includes('op=commit') ? 503 : 200).end(),
        )
        const define = ({ node }, version) =>
          twoPhaseCommit(node, 'sale', { version }).step('stock', {
            remote: remoteBranch(url, { fetch }),
          })
        const old = await scene.start()
        await define(old, 1).run({}, { id: 'sale', until: 'decided' })
        await old.node.stop()
        isDown = false
        const sales = define(await scene.start(), 2)
        const status = async () => (await sales.find('sale')).status
        await eventually(async () => (await status()) !== 'running', 'nobody took it over')
        check((await status()) === 'ended', 'the new version left the branch prepared')
      },
    },
  }),
  probe({
    ...durable,
    name: 'three-phase commit',
    covers: ['threePhaseCommit'],
    isExperimental: true,
    engines: ['postgres'],
    callers: 20,
    define: defineCommit(threePhaseCommit, { network: 'never-splits' }),
    run: commit,
  }),
]
