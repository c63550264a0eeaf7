export { memcached } from '../../drivers/memcached/driver.ts'
export type { Credentials, Tls } from '../../drivers/shared/credentials.ts'
