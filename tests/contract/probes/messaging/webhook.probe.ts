import { webhook } from '../../../../src/api/messaging.ts'
import { eventually, names } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { tenantOf, tenants } from '../jobs/shared.ts'
import {
  callFromDrainedStep,
  firstDeadLetter,
  handOverStuckWork,
  service,
  silentService,
} from '../transactions/application.ts'

const secrets = ['a', 'b'].map((letter) => `whsec_${letter.repeat(32)}`)

/** In the simulator. */
const hostOf = (tenant: string) => `127.0.0.1:${8_000 + tenants.indexOf(tenant)}`

export const probes = [
  probe({
    name: 'webhooks',
    covers: ['webhook'],
    engines: ['redis', 'postgres', 'mysql'],
    callback: 'worker',
    callers: 80,
    hasBackgroundWork: true,
    define: async ({ node, scene, version, callback, observe }) =>
      webhook(node, 'shipped', {
        version,
        allow: [await service(scene), await silentService(scene)].map((url) => new URL(url).host),
        secrets: ({ id }) => callback(id).then(() => secrets.slice(0, version)),
        headers: ({ id }) => observe(id),
      }),
    run: async (shipped, { id }, { scene }) => shipped.send({}, { id, to: await service(scene) }),
    waits: { 'deadLetters: signal': firstDeadLetter },
    reads: { find: (shipped, key) => shipped.find(key), deadLetters: firstDeadLetter },
    cases: {
      'shutdown/from a step': callFromDrainedStep,
      'shutdown/handover': handOverStuckWork,
      async 'isolation/silent receiver'(scene) {
        const { feature, run } = await scene.start()
        const to = await silentService(scene)
        await Promise.all(names('bad', 160).map((id) => feature.send({}, { id, to })))
        await run('good')
        await eventually(() => scene.callsOf('good').length, 'it delays other receivers', 10_000)
      },
    },
  }),
  probe({
    name: 'webhooks',
    variant: 'receivers',
    covers: [],
    engines: [],
    isSimulated: true,
    excess: 'stored',
    takesPadding: true,
    callback: 'worker',
    hasTenants: true,
    define({ node, scene, callback }) {
      scene.receive = ({ headers }) => callback(headers['webhook-id'])
      return webhook(node, 'shipped', { secrets, allow: tenants.map(hostOf) })
    },
    run: (shipped, { key, id, padding }) =>
      shipped.send({ padding }, { id, to: `http://${hostOf(tenantOf(key))}/` }),
  }),
]
