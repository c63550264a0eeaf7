/**
 * Runs that release 0.3 begins with `before`, and that today's build meets with `after` while they wait for the signal `go`.
 * With `later`, 0.3 has also executed that code. The rule for added steps reads the source of a workflow function, so none is wrapped.
 */

/** The child job of the present worker, and the work that this worker has done, by run. */
export const world = { child: undefined, done: new Map() }

export function done(id) {
  if (!world.done.has(id)) world.done.set(id, [])
  return world.done.get(id)
}

const work =
  (flow, name, result = name) =>
  () =>
    done(flow.id).push(name) && result
const undoable = (flow) => ({ compensate: (result) => void done(flow.id).push(`undo ${result}`) })

const checkout = async (_, flow) => {
  await flow.step('reserve', work(flow, 'reserve'), undoable(flow))
  await flow.step('charge', work(flow, 'charge'), undoable(flow))
  return ship(flow)
}

const ship = async (flow) => {
  await flow.waitForSignal('go')
  return flow.step('ship', work(flow, 'ship'))
}

const audit = (flow) => flow.step('added', work(flow, 'added'))

async function withAddedStep(_, flow) {
  await flow.step('added', work(flow, 'added'))
  return checkout(_, flow)
}

export const goingOn = {
  'unchanged code': { after: checkout, ran: ['ship'] },
  'an added step': { after: withAddedStep },
  'an added step between two stored ones': {
    async after(_, flow) {
      await flow.step('reserve', work(flow, 'reserve'))
      await flow.step('added', work(flow, 'added'))
      await flow.step('charge', work(flow, 'charge'))
      return ship(flow)
    },
  },
  'an added step after the last stored one, whose result is used': {
    async after(_, flow) {
      await flow.step('reserve', work(flow, 'reserve'))
      await flow.step('charge', work(flow, 'charge'))
      const added = await flow.step('added', work(flow, 'added'))
      return added === 'added' && ship(flow)
    },
  },
  'an added child': {
    async after(_, flow) {
      await flow.run('added', world.child, { of: flow.id })
      return checkout(_, flow)
    },
    ran: ['child', 'ship'],
  },
  'an added step in a helper function': {
    async after(_, flow) {
      await audit(flow)
      return checkout(_, flow)
    },
  },
  'added steps in Promise.all': {
    async after(_, flow) {
      await Promise.all([
        flow.step('added', work(flow, 'added')),
        flow.step('other', work(flow, 'other')),
      ])
      return checkout(_, flow)
    },
    ran: ['added', 'other', 'ship'],
  },
  'an added step in Promise.all with a stored one': {
    async after(_, flow) {
      await Promise.all([audit(flow), flow.step('reserve', work(flow, 'reserve'))])
      await flow.step('charge', work(flow, 'charge'))
      return ship(flow)
    },
  },
  'a step that 0.3 has already added, out of order': {
    later: withAddedStep,
    after: withAddedStep,
    ran: ['ship'],
  },
}

export const parking = {
  'an added step with the old one as its fallback': {
    async after(_, flow) {
      await flow.step('reserve', work(flow, 'reserve'))
      if (!(await audit(flow))) await flow.step('charge', work(flow, 'charge'))
      return ship(flow)
    },
  },
  'an added step whose result is compared': {
    async after(_, flow) {
      const status = await flow.step('added', work(flow, 'added', 'paid'))
      return status === 'paid' ? ship(flow) : checkout(_, flow)
    },
  },
  'an added step whose result is compared in a condition': {
    async after(_, flow) {
      if ((await flow.step('added', work(flow, 'added', 'paid'))) === 'paid') return ship(flow)
      return checkout(_, flow)
    },
  },
  'an added step with a member of its result used': {
    async after(_, flow) {
      const added = await audit(flow)
      return added.length > 9 ? ship(flow) : checkout(_, flow)
    },
  },
  'an added step whose result is passed on': {
    async after(_, flow) {
      const added = await flow.step('added', work(flow, 'added'))
      await checkout(_, flow)
      return flow.step('report', work(flow, 'report', added))
    },
  },
  'an added child whose result is compared': {
    async after(_, flow) {
      const status = await flow.run('added', world.child, { of: flow.id })
      return status === 'child' ? ship(flow) : checkout(_, flow)
    },
  },
  'a renamed step': {
    async after(_, flow) {
      await flow.step('reserve', work(flow, 'reserve'))
      await flow.step('pay', work(flow, 'pay'))
      return ship(flow)
    },
  },
  'a removed repeat': {
    async before(_, flow) {
      await flow.step('charge', work(flow, 'charge'))
      return checkout(_, flow)
    },
    after: checkout,
  },
  'the compared result of a helper function': {
    async after(_, flow) {
      const status = await audit(flow)
      return status === 'added' ? ship(flow) : checkout(_, flow)
    },
  },
  'the compared result of Promise.all': {
    async after(_, flow) {
      const [status] = await Promise.all([flow.step('added', work(flow, 'added'))])
      return status === 'added' ? ship(flow) : checkout(_, flow)
    },
  },
  'a result that is compared in then()': {
    after: (_, flow) =>
      flow
        .step('added', work(flow, 'added'))
        .then((status) => (status === 'added' ? ship(flow) : checkout(_, flow))),
  },
  'the compared result of a step whose name is a variable': {
    async after(_, flow) {
      const name = 'added'
      const status = await flow.step(name, work(flow, 'added'))
      return status === 'added' ? ship(flow) : checkout(_, flow)
    },
  },
}

export const cancelled = { 'an added step and a cancel': { after: withAddedStep } }

export const cases = Object.entries({ ...goingOn, ...parking, ...cancelled }).map(
  ([id, given]) => ({ id, before: checkout, ...given }),
)
