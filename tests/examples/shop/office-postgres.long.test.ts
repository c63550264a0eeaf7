import { beforeAll, describe } from 'vitest'
import { engineSuiteWith, postgresServer } from '../../../src/api/testing/engines.ts'
import { officeCases } from './office-cases.ts'

engineSuiteWith(describe, { controlled: true })('postgres', 'refunds and exports', () => {
  let url = ''
  beforeAll(async () => {
    const server = await postgresServer()
    url = server.url
    return () => server.stop()
  })
  officeCases(() => ['--otherwise', url])
})
