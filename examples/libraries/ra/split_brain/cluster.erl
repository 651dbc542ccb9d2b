%% Ra servers on real Erlang nodes, whose links can be cut. The replicated state is the set of all written values.
%% The nodes are controlled through their standard input, so no partition affects the control connection.
-module(cluster).
-export([start/2, stop/1, partition/1, restart/1]).
-export([transfer_leadership/2, propose_removal/2, propose/2, write/2, replicate/2]).
-export([role/1, term/1, last_index/1, is_flushed/1, members/1, values/1, pre_vote_rounds/1, wait_until/2]).

-record(server, {node :: node(), peer :: pid()}).

-define(NAME, replica).
-define(POLL_MS, 100).
%% Only a run that has already gone wrong waits this long.
-define(GIVE_UP_MS, 300_000).
%% A deposed leader may never answer, so a write is repeated after this time. A slow leader must not get it twice.
-define(WRITE_TIMEOUT_MS, 60_000).

%% Nodes and links

%% Start connected servers, which keep their data and logs in a new directory.
start(Directory, Count) ->
    ok = file:make_dir(Directory),
    Servers = [start_node(Directory, Number) || Number <- lists:seq(1, Count)],
    [connect(One, Other) || {One, Other} <- pairs(Servers)],
    Machine = {simple, fun ordsets:add_element/2, []},
    Members = [id(Server) || Server <- Servers],
    [ok = call(Server, ra, start_server, [default, ?NAME, id(Server), Machine, Members]) || Server <- Servers],
    ok = call(hd(Servers), ra, trigger_election, [id(hd(Servers)), ?GIVE_UP_MS]),
    Servers.

start_node(Directory, Number) ->
    Name = lists:concat([Directory, "_", Number]),
    LogFile = filename:join(Directory, Name ++ ".log"),
    Logger = [{handler, default, logger_std_h, #{config => #{file => LogFile}}}],
    Arguments = [
        "-connect_all", "false",
        "-start_epmd", "false",
        "-epmd_module", "port_files",
        "-kernel", "inet_dist_use_interface", "{127,0,0,1}",
        "-kernel", "logger", lists:flatten(io_lib:format("~0p", [Logger])),
        "-ra", "data_dir", io_lib:write_string(Directory),
        %% No probability exceeds this threshold, so the failure detector never suspects a node for being slow, which
        %% would start elections on a busy machine. Ra still notices a closed connection at once.
        "-aten", "detection_threshold", "2.0"
    ],
    {ok, Peer, Node} = peer:start_link(#{
        name => Name,
        host => "127.0.0.1",
        longnames => true,
        connection => standard_io,
        wait_boot => ?GIVE_UP_MS,
        args => [lists:flatten(Argument) || Argument <- Arguments]
    }),
    Server = #server{node = Node, peer = Peer},
    {ok, _} = call(Server, application, ensure_all_started, [ra]),
    {ok, _} = call(Server, ra_system, start_default, []),
    Server.

stop(Servers) ->
    [peer:stop(Peer) || #server{peer = Peer} <- Servers].

%% Connect the servers within each group, and cut all links between groups.
%% The servers are suspended meanwhile, so that none acts on a half-made partition.
partition(Groups) ->
    Servers = lists:append(Groups),
    Links = lists:flatmap(fun pairs/1, Groups),
    [ok = call(Server, sys, suspend, [?NAME, ?GIVE_UP_MS]) || Server <- Servers],
    [cut(One, Other) || {One, Other} <- pairs(Servers) -- Links],
    [connect(One, Other) || {One, Other} <- Links],
    [ok = call(Server, sys, resume, [?NAME, ?GIVE_UP_MS]) || Server <- Servers],
    ok.

%% Erlang reconnects on demand, unless the two nodes expect different cookies from each other.
cut(One, Other) ->
    set_cookie(One, Other, random_cookie()),
    set_cookie(Other, One, random_cookie()),
    call(One, erlang, disconnect_node, [Other#server.node]),
    wait_until("a link is down", fun() -> not lists:member(One#server.node, call(Other, erlang, nodes, [])) end).

connect(One, Other) ->
    Cookie = call(One, erlang, get_cookie, []),
    set_cookie(One, Other, Cookie),
    set_cookie(Other, One, Cookie),
    wait_until("a link is up", fun() -> call(One, net_kernel, connect_node, [Other#server.node]) end).

set_cookie(Server, #server{node = Node}, Cookie) ->
    true = call(Server, erlang, set_cookie, [Node, Cookie]).

random_cookie() ->
    binary_to_atom(binary:encode_hex(crypto:strong_rand_bytes(16))).

pairs(Servers) ->
    [{One, Other} || One <- Servers, Other <- Servers, One < Other].

%% Restart the Ra server from its files. Its node keeps running.
restart(Server) ->
    ok = call(Server, ra, stop_server, [default, id(Server)]),
    ok = call(Server, ra, restart_server, [default, id(Server)]).

%% Requests

transfer_leadership(Leader, Target) ->
    ok = call(Leader, ra, transfer_leadership, [id(Leader), id(Target)]).

%% Return when the leader has appended the removal, which need not be committed.
propose_removal(Leader, Member) ->
    call(Leader, ra, remove_member, [id(Leader), id(Member), ?POLL_MS]),
    wait_until("the leader appends the removal", fun() -> not lists:member(id(Member), members(Leader)) end).

%% Return when the leader has appended the value, which need not be committed.
propose(Leader, Value) ->
    Before = last_index(Leader),
    ok = call(Leader, ra, pipeline_command, [id(Leader), Value, no_correlation, normal]),
    wait_until("the leader appends a value", fun() -> last_index(Leader) > Before end).

%% Wait until one of the servers acknowledges the value, and return that server.
write(Servers, Value) ->
    wait_until("a write is acknowledged", fun() ->
        lists:search(fun(Server) -> acknowledges(Server, Value) end, Servers)
    end).

acknowledges(Server, Value) ->
    Id = id(Server),
    case role(Server) =:= leader andalso call(Server, ra, process_command, [Id, Value, ?WRITE_TIMEOUT_MS]) of
        {ok, _, Id} -> true;
        _ -> false
    end.

%% Like write/2, but also wait until all the servers have applied the value.
replicate(Servers, Value) ->
    Leader = write(Servers, Value),
    HasApplied = fun(Server) -> lists:member(Value, values(Server)) end,
    wait_until("a write is applied", fun() -> lists:all(HasApplied, Servers) end),
    Leader.

%% Observations

role(Server) ->
    metric(Server, state).

term(Server) ->
    metric(Server, term).

last_index(Server) ->
    metric(Server, last_index).

is_flushed(Server) ->
    metric(Server, last_written_index) =:= last_index(Server).

metric(Server, Key) ->
    maps:get(Key, call(Server, ra, key_metrics, [id(Server)])).

pre_vote_rounds(Server) ->
    maps:get(pre_vote_elections, call(Server, ra_counters, overview, [id(Server)])).

members(Server) ->
    {ok, Members, _} = call(Server, ra, members, [{local, id(Server)}, ?GIVE_UP_MS]),
    Members.

%% Return the values that this server has applied, in alphabetical order.
values(Server) ->
    {ok, {_, Values}, _} = call(Server, ra, local_query, [id(Server), fun ordsets:to_list/1, ?GIVE_UP_MS]),
    Values.

%% Poll a condition until it returns true, or {value, Result} like lists:search/2.
wait_until(Description, Condition) ->
    wait_until(Description, Condition, erlang:monotonic_time(millisecond) + ?GIVE_UP_MS).

wait_until(Description, Condition, Deadline) ->
    case Condition() of
        true ->
            ok;
        {value, Result} ->
            Result;
        false ->
            erlang:monotonic_time(millisecond) < Deadline orelse error({gave_up_waiting_until, Description}),
            timer:sleep(?POLL_MS),
            wait_until(Description, Condition, Deadline)
    end.

id(#server{node = Node}) ->
    {?NAME, Node}.

call(#server{peer = Peer}, Module, Function, Arguments) ->
    peer:call(Peer, Module, Function, Arguments, ?GIVE_UP_MS).
