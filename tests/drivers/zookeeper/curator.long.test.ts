/** Locks that are shared with the real Curator. */
import { describe } from 'vitest'
import { zookeeper } from '../../../src/api/drivers/zookeeper.ts'
import { engineSuiteWith, zookeeperServer } from '../../../src/api/testing/engines.ts'
import { existingLockCases } from '../shared/existing-locks/cases.ts'
import { javaPeer } from '../shared/existing-locks/peers.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite('curator', 'a lock shared with Curator', () => {
  existingLockCases({
    driver: zookeeper,
    format: 'curator',
    template: '/locks/order-{key}/mutex',
    // Curator has no login, and must still be able to use the znodes that Holdfast creates.
    login: { user: 'shop', password: 'secret' },
    startServer: zookeeperServer,
    startPeer: (url, folder) => javaPeer('curator', folder, [new URL(url).host]),
  })
})
