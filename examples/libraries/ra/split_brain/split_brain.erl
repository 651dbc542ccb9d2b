%% The schedules for bugs 1 and 3 of docs/findings/ra.md. Servers get their letters from the roles that they win.
-module(split_brain).
-export([main/0]).

-import(cluster, [partition/1, role/1, term/1, wait_until/2]).

%% A server that has begun this many more rounds of pre-votes without winning counts as not elected.
-define(FAILED_ROUNDS, 3).
-define(MAX_ATTEMPTS, 10).

main() ->
    try
        lists:foreach(fun run/1, selected_runs(init:get_plain_arguments())),
        halt(0)
    catch
        Class:Reason:Stack ->
            say("FAILED: ~ts", [erl_error:format_exception(Class, Reason, Stack)]),
            halt(1)
    end.

selected_runs([]) -> [{Bug, Mode} || Bug <- ["1", "3"], Mode <- [bug, control]];
selected_runs([Bug]) -> [{Bug, bug}];
selected_runs([Bug, "--control"]) -> [{Bug, control}].

run({Bug, Mode}) ->
    say("~nBug ~s~s", [Bug, [", control" || Mode =:= control]]),
    attempt(Bug, Mode, 1).

attempt(Bug, Mode, Number) ->
    {Schedule, ServerCount} = schedule(Bug),
    Servers = cluster:start(lists:concat([Mode, Bug, "_attempt", Number]), ServerCount),
    try
        Schedule(Servers, Mode),
        cluster:stop(Servers)
    catch
        throw:different_terms when Number < ?MAX_ATTEMPTS ->
            say("The leaders have won different terms, so we start again.", []),
            cluster:stop(Servers),
            attempt(Bug, Mode, Number + 1)
    end.

schedule("1") -> {fun unelected_leader/2, 5};
schedule("3") -> {fun removed_leader/2, 4}.

%% Bug 1. The control requests no transfer.
unelected_leader(Servers, Mode) ->
    A = cluster:replicate(Servers, first),
    Others = Servers -- [A],
    partition([[A], Others]),
    B = cluster:replicate(Others, x),
    [C, D, E] = Others -- [B],
    %% No group of two can elect a leader, so the terms stay as they are.
    partition([[A], [B, C], [D], [E]]),
    say("A leads term ~b and is cut off. B wins term ~b, and acknowledges x.", [term(A), term(B)]),
    %% The transfer comes this late so that only one pre-vote has to arrive within its 30 seconds.
    wait_until("E asks for pre-votes", fun() -> role(E) =:= pre_vote end),
    Mode =:= bug andalso request_transfer(A, B),
    partition([[A, E], [B, C], [D]]),
    wait_until("A adopts the term of E", fun() -> term(A) =:= term(E) end),
    partition([[A], [B, C], [D], [E]]),
    say("E has lost B, and its pre-vote takes A to term ~b.", [term(A)]),
    wait_until("the transfer times out", fun() -> role(A) =/= await_condition end),
    report_leaders(Mode, {"A", A}, {"B", B}),
    Mode =:= bug andalso fill_log(A, cluster:last_index(B)),
    partition([[A, D, E], [B, C]]),
    Writer = cluster:write([A, D, E], y),
    say("The leader of A, D and E acknowledges y.", []),
    report_replica(Mode, "That leader", Writer).

%% A leader whose followers have longer logs of its own term can crash as in bug 8, which would hide the divergence.
fill_log(Leader, LastIndex) ->
    [cluster:propose(Leader, y) || _ <- lists:seq(cluster:last_index(Leader) + 1, LastIndex)].

request_transfer(Leader, Target) ->
    cluster:transfer_leadership(Leader, Target),
    say("A is asked to transfer its leadership.", []).

%% Bug 3. In the control, A removes B instead of itself.
removed_leader(Servers, Mode) ->
    A = cluster:replicate(Servers, first),
    [B, C, D] = Servers -- [A],
    {RemovedName, Removed} = maps:get(Mode, #{bug => {"itself", A}, control => {"B", B}}),
    partition([[A, C], [B], [D]]),
    cluster:propose_removal(A, Removed),
    wait_until("C receives the removal", fun() -> length(cluster:members(C)) =:= 3 end),
    wait_until("A has the removal on disk", fun() -> cluster:is_flushed(A) end),
    partition([[A], [B], [C], [D]]),
    cluster:restart(A),
    partition([[A, B], [C, D]]),
    say("A removes ~s, tells only C, and restarts. The network splits into AB and CD.", [RemovedName]),
    case Mode of
        bug -> await_leaders_of_one_term(A, C);
        control -> watch_campaign(A)
    end,
    C = cluster:replicate([C, D], x),
    say("C acknowledges x.", []),
    report_leaders(Mode, {"A", A}, {"C", C}),
    Mode =:= bug andalso copy_uncommitted_value(A, B),
    Members = Servers -- [Removed],
    partition([[Removed], Members]),
    cluster:replicate(Members, z),
    say("The three members are reunited, and apply z.", []),
    case Mode of
        bug -> report_replica(Mode, "B", B);
        control -> report_replica(Mode, "A", A)
    end.

%% Both normally win at their first attempt. On a busy machine an election can time out, and then their terms differ.
await_leaders_of_one_term(One, Other) ->
    wait_until("A and C are elected", fun() -> role(One) =:= leader andalso role(Other) =:= leader end),
    term(One) =:= term(Other) orelse throw(different_terms).

watch_campaign(Server) ->
    LastRound = cluster:pre_vote_rounds(Server) + ?FAILED_ROUNDS,
    wait_until("A wins or keeps failing", fun() ->
        role(Server) =:= leader orelse cluster:pre_vote_rounds(Server) > LastRound
    end).

%% The value gets an index and a term that C has used as well, so C will never notice that the logs differ.
copy_uncommitted_value(Leader, Follower) ->
    cluster:propose(Leader, y),
    wait_until("B receives y", fun() -> cluster:last_index(Follower) =:= cluster:last_index(Leader) end),
    say("A copies y to B.", []).

report_leaders(Mode, {RivalName, Rival}, {LeaderName, Leader}) ->
    leader = role(Leader),
    case role(Rival) =:= leader andalso term(Rival) =:= term(Leader) of
        true ->
            say("TWO LEADERS: ~s and ~s both lead term ~b.", [RivalName, LeaderName, term(Leader)]),
            expect(Mode, bug);
        false ->
            say("Only ~s leads term ~b.", [LeaderName, term(Leader)]),
            expect(Mode, control)
    end.

report_replica(Mode, Name, Server) ->
    Values = cluster:values(Server),
    case lists:member(x, Values) of
        false ->
            say("MISSING WRITE: ~s has applied ~w, without x.", [Name, Values]),
            expect(Mode, bug);
        true ->
            say("~s has applied ~w.", [Name, Values]),
            expect(Mode, control)
    end.

expect(Mode, Mode) -> ok;
expect(bug, control) -> error(the_bug_did_not_appear);
expect(control, bug) -> error(the_control_shows_the_bug).

say(Format, Arguments) ->
    io:format(Format ++ "~n", Arguments).
