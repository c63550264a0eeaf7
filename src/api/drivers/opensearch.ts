export type { OpensearchClient } from '../../drivers/opensearch/client.ts'
export { opensearch } from '../../drivers/opensearch/driver.ts'
