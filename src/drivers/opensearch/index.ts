export type { OpensearchClient } from './client.ts'
export { opensearch } from './driver.ts'
