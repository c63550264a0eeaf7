export type { Credentials, Tls } from '../shared/credentials.ts'
export { memcached } from './driver.ts'
