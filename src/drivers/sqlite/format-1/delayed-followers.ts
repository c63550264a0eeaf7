/**
 * Release 0.1 allowed a message to have both a key and a delay. Today's queue makes the next message of a key ready without
 * looking at its due time, so a file that holds such messages gets this trigger.
 */
export const delayedFollowers: string = `
  CREATE TRIGGER IF NOT EXISTS holdfast_queue_delayed_follower BEFORE INSERT ON holdfast_queue_ready
  WHEN (SELECT due_ms FROM holdfast_queue_message WHERE number = NEW.number)
    > (SELECT clock_ms FROM holdfast_counter)
  BEGIN
    INSERT INTO holdfast_queue_delayed (queue, due_ms, number, class)
    SELECT queue, due_ms, number, class FROM holdfast_queue_message WHERE number = NEW.number;
    SELECT RAISE(IGNORE);
  END;
`
