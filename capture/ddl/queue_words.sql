-- The words by which Treaty knows an outbox or a job table. rm-agent/db/queue_words.c embeds this file for the
-- parser, and finds each list by its quoted name.
--
-- A name is compared in lower case and without underscores. A word may begin or end with %, as in LIKE.
CREATE OR REPLACE FUNCTION treaty_at.queue_words(list text) RETURNS text[] LANGUAGE sql IMMUTABLE AS $$
  SELECT (CASE list
    -- Tables of finished work.
    WHEN 'finished' THEN '{%history, %archive, %archived, %execution, %executions, %log, %logs, failed%}'
    WHEN 'tables' THEN '{
      %outbox%, procrastinatejobs, pgqueuer, djangotasksdatabasedbtaskresult, privatejobs, riverjob, jobrunrjobs,
      %qrtztriggers, obanjobs, goodjobs, solidqueuejobs, quejobs, delayedjobs, eventpublication, messengermessages}'
    -- Columns with the message, or with the job's arguments.
    WHEN 'content' THEN '{
      payload, args, arguments, params, data, body, content, message, handler, event, eventjson, eventdata, taskdata,
      jobdata, serialized%}'
    -- Columns that only a worker or an outbox's router needs.
    WHEN 'worker' THEN '{
      attempt, attempts, maxattempts, maxretries, retries, retrycount, retrylimit, errorcount, consecutivefailures,
      queue, queuename, lockedby, lockeduntil, reservedat, claimedat, claimedby, pickedby, leaseduntil, runat,
      availableat, nextattemptat, nextretryat, processed, processedat, dispatched, dispatchedat, aggregatetype}'
    -- An article is published too, but it has no address.
    WHEN 'sent' THEN '{published, publishedat}'
    WHEN 'address' THEN '{destination, eventtype, routingkey}'
  END)::text[]
$$;
