/** The expected output of each example, on any engine. */
export const printed: Readonly<Record<string, string>> = {
  'balancing.mjs': `
in turn, six calls reach 3 hosts
with one key they reach 1
ada is on cache-1 and then on cache-2`,
  'barrier.mjs': `
soap counted
glass counted
rope counted
all are counted
open`,
  'cache.mjs': `
1000 answers from 1 load: { sku: 'kelp-soap', cents: 499 }
no such thing: null
the copy: 499
after delete: 549`,
  'cached-database.mjs': `
written through: { name: 'Sea soap' }
a moment after the commit: { name: 'Kelp soap' }`,
  'clocks.mjs': `
concurrent till-7:4,till-9:1
two clients of one server: concurrent
after 41 comes 42
the answer sorts after the order: true`,
  'coherence.mjs': `
0 of 1000 prices were old
most came from memory: true`,
  'consensus.mjs': `
3 bids, 1 winner
a late bid learns the same winner: true`,
  'state-machine.mjs': `
left: 498
the same order elsewhere: 498
sold out
with two of three: 490`,
  'dashboard.mjs': `
session=of-ann 200
session=of-a-stranger 403
hello, web`,
  'configuration.mjs': `
at first 19
a watcher saw 20
{ vatPercent: 20, changes: 10 }`,
  'counter.mjs': `
of 64 buyers 3 got one
asked again: 2n and there are 0n`,
  'delayed-message.mjs': `
paid in time: true
to reindex: 1
given up: order-8 no mail server
put back: 1
reminded of 8`,
  'discovery.mjs': `
resizer-1 at 10.0.0.5:7000 in zone b
known without waiting: []`,
  'dns.mjs': `
web.shop.internal is at [ '10.0.0.5' ]
its service record names port 8080 with priority 0
example.com: EREFUSED`,
  'doors.mjs': `
HTTP: 200 { sku: 'soap', left: 7 }
Connect: 200 { left: '7', sku: 'soap' }
refused: 409 sold out
not named: 404
[ '/inventory/v1/reserve' ]
rpc Reserve(ReserveRequest) returns (ReserveResponse);`,
  'election.mjs': `
leading: true
others see the same token: true`,
  'event-sourcing.mjs': `
order-1 committed 201
order-1 committed 201
order-2 no cover 201
rebuilt 201`,
  'events.mjs': `
error messageFailed | mails: message mail-1 failed on attempt 1 of 10: no address; next: dead letter
act on it: { queue: 'mails', id: 'mail-1', reason: 'no address' }`,
  'failure-detection.mjs': `
swim: the harbour sees harbour, station
swim: the station has gone, and it sees harbour
phiAccrual: the harbour sees harbour, station
phiAccrual: the station has gone, and it sees harbour`,
  'fence.mjs': `
invoice 1n
invoice 2n
the late holder: lease-lost
invoice 3n`,
  'gateway.mjs': `
the browser stays: true
after a crash it moves: true
no route: 404`,
  'gossip.mjs': `
at the harbour, at once: [ 'till-7' ]
at the station, soon: [ 'till-2', 'till-7' ]
after the harbour has closed: [ 'till-2' ]`,
  'hash-table.mjs': `
from another node: a picture of kelp soap
never set: undefined
after four of five have left: a picture of kelp soap`,
  'idempotency.mjs': `
the bank gets an id of its own: true
in-progress
executed number 7
replayed number 7
id-reused`,
  'ids.mjs': `
ids grow with time: true
customers 1n 2n`,
  'isolation.mjs': `
paid 2 of 3
two-phase locking: 1 on call
timestamp ordering: 1 on call
optimistic: 1 on call
mvcc, serializable: 1 on call
mvcc, snapshot: 0 on call`,
  'jobs.mjs': 'completed orders.csv',
  'keyspace.mjs': `
east alone, causal: [ 'soap', 'rope' ]
east alone, linearizable: no answer
west alone, causal: [ 'soap', 'glass' ]
together: [ 'glass', 'rope', 'soap' ]`,
  'limiter.mjs': `
ann true, ann true, bob true, ann true, bob false
bob has 2 left: he was not charged
{
  'RateLimit-Policy': '"user";q=3;w=60',
  RateLimit: '"user";r=0;t=20',
  'Retry-After': '20'
}
three mails were spaced out: true`,
  'lock.mjs': `
held: true
a second holder: undefined
another invoice is free: true
the token grew: true
the first holder still had it: false`,
  'logs.mjs': `
order-1 error timeout of payment
in the trace: timeout of payment
in the trace: order 7 placed
lines about timeouts: 2`,
  'membership.mjs': `
before anybody joins: []
till-1 is alive at the harbour
after it has left: []`,
  'metrics.mjs': `
raised: orders-wait
holdfast_alert_raised{alert="orders-wait"} 1
holdfast_queue_sent_total{queue="orders"} 1
cleared: orders-wait
a profile in nanoseconds: true`,
  'ordered-requests.mjs': `
stock { soap: 0, glass: 0 }
-1 sold out
5 sold out
put back in their order: 2
stock { soap: 5, glass: 0 }`,
  'outbox.mjs': `
sold out
it came again, and nothing changed
invoice for soap`,
  'permit.mjs': `
rendering: true
a second renderer: undefined
free again: true`,
  'policy.mjs': `
attempt 1
attempt 2
too slow
attempt 3
rates: { usd: 1.1 }
without a bank: { usd: 1 }
outcome-unknown after 3 attempts`,
  'queue.mjs': `
packed soap at attempt 1
packed glass at attempt 2
given up after 1 attempt: no such thing`,
  'rollout.mjs': `
1.1 rolled-back
1.2 committed
ada is served by 1.2`,
  'snapshot.mjs': `
the total in every cut: 300
it has ended: { ann: 100, bob: 100, cyd: 100 }`,
  'streaming.mjs': `
delivered: 5
soap changed by 2
soap changed by 3`,
  'rpc.mjs': `
left after two: 1
refused: sold out
still left: 1`,
  'saga.mjs': `
reserve soap
ship soap { receipt: 'r-1' }
committed
reserve boat
give back boat
rolled-back because: card declined
stock undone, payment failed, parcel waiting
parked at post
committed`,
  'learning.mjs': `
like 500 customers with 12 orders on average
the same in one piece: true`,
  'map-reduce.mjs': `
cup 2000
pot 3000
tea 999
2999 orders; skipped line 2500`,
  'workflow.mjs': `
reserved 4200
paid 4200, approved by ada
reserved 900
released 900
failed: not approved in time`,
  'workload.mjs': `
one copy waits: small has 44 MB left, not 256
both run on: large large
kind: "Deployment"`,
  'autoscaler.mjs': `
copies without work: 0
none again, because 0 wait, the oldest for 0 ms, and 0 are in flight`,
  'supervisor.mjs': `
call the operator for image-resizer`,
  'schedule.mjs': `
a second apart: 1000 1000
each once: true`,
  'resharding.mjs': `
committed: 21 of 21 buckets moved
every order is there once: true
c has orders: true`,
  'sharding.mjs': `
orders of user 7: 7 17 27
user 9 spent 5700
user 8 spent 5400
refused: invalid-argument`,
  'table-shards.mjs': `
a: orders_0 [0] orders_1 [7,10] orders_2 [2,5] countries [0,1]
b: orders_0 [3,6,9] orders_1 [1,4] orders_2 [8] countries [0,1]
one query of "orders" reads all six tables, and joins the countries:
China has 6 orders
Peru has 5 orders`,
  'search.mjs': `
soap-1 [Kelp] [soap]
soap-2 Dish [soap] with [kelp] and sea salt
{ category: { bath: 1, kitchen: 1 } }
under 5 euros in the bath: soap-1
in Chinese: soap-3`,
  'security.mjs': `
after the rotation: DE02 1203
the table shows who: false
sound entries: 3
{ entries: 1, brokenAt: 2 }`,
  'semaphore.mjs': `
a third: undefined
no writer beside a reader
held after the inner release: true`,
  'sessions.mjs': `
central: 3 in the cart, then undefined
sealedCookie: 3 in the cart, then undefined
jwt: 3 in the cart, then undefined`,
  'simulation.mjs': `
without a lock, sales are lost: true
with a lock, failures of 20 seeds: 0`,
  'tls.mjs': `
reserved for order
"order" is not allowed to call inventory/wipe`,
  'topic.mjs': `
billing got placed, paid
search got placed, paid`,
  'tracing.mjs': `
> check out: ok
>> send traced-parcels: ok
>>> process traced-parcels: no box is left
>>> process traced-parcels: ok
>>>> print label: ok`,
  'transactional-message.mjs': `
sold out
paid and told: soap
in the books: soap`,
  'windows.mjs': `
2025-03-01T12:00:00.000Z 750
too late: 999`,
  'webhook.mjs': `
order-7 came { parcel: 7 }
order-8 is given-up after 410
put back: 1
order-8 came { parcel: 8 }
invalid-argument`,
}
