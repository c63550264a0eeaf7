/** Locks that are shared with `etcdctl lock`, which uses `concurrency.Mutex`. */
import { describe } from 'vitest'
import { etcd } from '../../../src/api/drivers/etcd.ts'
import { engineSuiteWith, etcdServer } from '../../../src/api/testing/engines.ts'
import { existingLockCases } from '../shared/existing-locks/cases.ts'
import { etcdctlPeer } from '../shared/existing-locks/peers.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite('etcdctl', 'a lock shared with etcdctl', () => {
  existingLockCases({
    driver: etcd,
    format: 'etcd',
    template: '{key}.lock',
    startServer: etcdServer,
    startPeer: etcdctlPeer,
  })
})
