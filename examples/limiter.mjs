/** Limiter: so many per time for each user, counted in all processes together. */
import { holdfast } from 'holdfast'
import { leakyBucket, limiter, rateLimitHeaders, takeAll, tokenBucket } from 'holdfast/resilience'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const perMinute = (count) => ({ rate: tokenBucket({ count, everyMs: 60_000 }), outage: 'allow' })
const userLimit = limiter(node, 'user', perMinute(3))
const tenantLimit = limiter(node, 'tenant', perMinute(4))
await node.start() // creates the tables, which can take longer than a limiter waits

const answers = []
for (const user of ['ann', 'ann', 'bob', 'ann', 'bob']) {
  const { allowed } = await takeAll([
    [userLimit, user],
    [tenantLimit, 'acme'], // both, or none
  ])
  answers.push(`${user} ${allowed}`)
}
console.log(answers.join(', '))
console.log(
  'bob has',
  (await userLimit.take('bob', { cost: 0 })).remaining,
  'left: he was not charged',
)

await userLimit.take('cleo', { cost: 3 })
const refused = await userLimit.take('cleo')
console.log(rateLimitHeaders(userLimit, refused))

const mails = limiter(node, 'mails', {
  rate: leakyBucket({ count: 10, everyMs: 1_000 }), // one every 100 ms
  outage: 'refuse',
})
const startMs = performance.now()
for (let mail = 0; mail < 3; mail += 1) await mails.wait('smtp')
console.log('three mails were spaced out:', performance.now() - startMs >= 199)
await node.stop()
