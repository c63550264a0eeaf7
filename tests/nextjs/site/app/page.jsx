import { mail } from '../lib/holdfast.js'

export const dynamic = 'force-dynamic'

export default async function Page() {
  const { result } = await mail.run('page')
  return <p>{`${result}; workers: ${(await mail.workers()).length}.`}</p>
}
