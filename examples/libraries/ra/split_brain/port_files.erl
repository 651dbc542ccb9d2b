%% Replaces epmd, which would outlive the run and needs a fixed port. Each node writes its port into a file instead.
-module(port_files).
-export([start_link/0, register_node/3, port_please/2]).

-define(CREATION, 1).
-define(PROTOCOL_VERSION, 6).

start_link() ->
    ignore.

register_node(Name, Port, _Family) ->
    ok = file:write_file(file_of(Name), integer_to_binary(Port)),
    {ok, ?CREATION}.

port_please(Name, _Host) ->
    {ok, Port} = file:read_file(file_of(Name)),
    {port, binary_to_integer(Port), ?PROTOCOL_VERSION}.

file_of(Name) ->
    lists:concat([Name, ".port"]).
